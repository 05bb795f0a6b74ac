using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Snapshots;

namespace Cairn.Monitor.State.Applying;

/// <summary>The result of one change in a log entry.</summary>
public sealed record ChangeResult(CommandStatus Status, string Message)
{
    /// <summary>Stored messages are truncated to this length, because a refusal may quote megabytes of input.</summary>
    private const int MaxStoredMessageLength = 1000;

    /// <summary>The reason for a failure, or null on success.</summary>
    public ErrorCode? Code { get; init; }

    public int Osd { get; init; } = -1;

    public long Pool { get; init; } = -1;

    /// <summary>The ID of the snapshot that the change created, or 0 if it created none.</summary>
    public ulong Snapshot { get; init; }

    /// <summary>
    /// The generation that a new certificate needs after keys were revoked or a join token was redeemed; otherwise 0.
    /// </summary>
    public uint Generation { get; init; }

    /// <summary>The entity whose join token was redeemed; otherwise empty.</summary>
    public string RedeemedEntity { get; init; } = "";

    /// <summary>The ID of the key for which a join token was redeemed, or 0.</summary>
    public ulong RedeemedKeyId { get; init; }

    /// <summary>The ID of the operation that was started, or 0.</summary>
    public ulong Operation { get; init; }

    /// <summary>The reply to a volume command, or null.</summary>
    public Maps.Volumes.VolumeReply? Volume { get; init; }

    /// <summary>The reply to an operation command, or null.</summary>
    public OperationReply? OperationReply { get; init; }

    /// <summary>The grants that the command has changed, or null if there are none.</summary>
    public CapabilityReport? Capabilities { get; init; }

    /// <summary>The epoch that contains the change, or the current epoch if nothing had to change.</summary>
    public uint Epoch { get; init; }

    /// <summary>
    /// Whether the change cannot be applied yet and should be proposed again after <see cref="RetryAfterMs"/>.
    /// </summary>
    public bool Retry { get; init; }

    public long RetryAfterMs { get; init; }

    /// <summary>Why a booting OSD has not got the place in the CRUSH map that it requested; otherwise empty.</summary>
    public string PlacementWarning { get; init; } = "";

    public static ChangeResult Ok(string message = "") => new(CommandStatus.Ok, message);

    public static ChangeResult Invalid(string message) => Invalid(ErrorCode.InvalidArgument, message);

    public static ChangeResult Invalid(ErrorCode code, string message) =>
        new(CommandStatus.Invalid, message) { Code = code };

    public static ChangeResult NotFound(ErrorCode code, string message) =>
        new(CommandStatus.NotFound, message) { Code = code };

    public static ChangeResult Exists(string message) => Exists(ErrorCode.AlreadyExists, message);

    public static ChangeResult Exists(ErrorCode code, string message) =>
        new(CommandStatus.Exists, message) { Code = code };

    public static ChangeResult Refused(ErrorCode code, string message) =>
        new(CommandStatus.Refused, message) { Code = code };

    public static ChangeResult RetryLater(string message, long afterMs = 0) =>
        RetryLater(ErrorCode.Unavailable, message, afterMs);

    public static ChangeResult RetryLater(ErrorCode code, string message, long afterMs = 0) =>
        Refused(code, message) with
        {
            Retry = true,
            RetryAfterMs = afterMs,
        };

    public CommandResult ToWire() =>
        new()
        {
            Status = Status,
            Message = Message,
            Epoch = Epoch,
            Osd = Osd,
            Pool = Pool,
            Snapshot = Snapshot,
            Operation = Operation,
            Generation = Generation,
            RedeemedEntity = RedeemedEntity,
            RedeemedKeyId = RedeemedKeyId,
            ErrorNumber = (uint)(Code ?? 0),
            Volume = Volume,
            OperationReply = OperationReply,
            Capabilities = Capabilities,
        };

    /// <summary>Returns the form in which the result is kept for retries of its command.</summary>
    internal CommandResult ToStored()
    {
        CommandResult stored = ToWire();
        if (Message.Length > MaxStoredMessageLength)
        {
            stored.Message = Message[..MaxStoredMessageLength];
        }

        return stored;
    }

    public static ChangeResult FromWire(CommandResult result) =>
        new(result.Status, result.Message)
        {
            Osd = result.Osd,
            Pool = result.Pool,
            Snapshot = result.Snapshot,
            Epoch = result.Epoch,
            Volume = result.Volume,
            OperationReply = result.OperationReply,
            Capabilities = result.Capabilities,
            Operation = result.Operation,
            Generation = result.Generation,
            RedeemedEntity = result.RedeemedEntity,
            RedeemedKeyId = result.RedeemedKeyId,
            Code = ErrorCodes.FromNumber(result.ErrorNumber),
        };
}
