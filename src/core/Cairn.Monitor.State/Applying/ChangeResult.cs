using Cairn.Maps.Commands;

namespace Cairn.Monitor.State.Applying;

/// <summary>The result of one change in a log entry.</summary>
public sealed record ChangeResult(CommandStatus Status, string Message)
{
    /// <summary>The reason for a failure, or null on success.</summary>
    public ErrorCode? Code { get; init; }

    public int Osd { get; init; } = -1;

    public long Pool { get; init; } = -1;

    /// <summary>The id of the snapshot that the change made, or 0 if it made none.</summary>
    public ulong Snapshot { get; init; }

    /// <summary>The generation that a new certificate needs, after keys were revoked or a token was used; 0 otherwise.</summary>
    public uint Generation { get; init; }

    /// <summary>The entity whose token was used; empty otherwise.</summary>
    public string Redeemed { get; init; } = "";

    /// <summary>The epoch that holds the change, or the current one if nothing had to change.</summary>
    public uint Epoch { get; init; }

    /// <summary>Whether the change can't be made yet, and should be proposed again after <see cref="RetryAfterMs"/>.</summary>
    public bool Retry { get; init; }

    public long RetryAfterMs { get; init; }

    /// <summary>Whether the command was refused after a check that may have taken long, and should not be repeated.</summary>
    public bool WasCostly { get; init; }

    public static ChangeResult Ok(string message = "") => new(CommandStatus.Ok, message);

    public static ChangeResult Invalid(string message) => Invalid(ErrorCode.InvalidArgument, message);

    public static ChangeResult Invalid(ErrorCode code, string message) => new(CommandStatus.Invalid, message) { Code = code };

    public static ChangeResult NotFound(ErrorCode code, string message) => new(CommandStatus.NotFound, message) { Code = code };

    public static ChangeResult Exists(string message) => Exists(ErrorCode.AlreadyExists, message);

    public static ChangeResult Exists(ErrorCode code, string message) => new(CommandStatus.Exists, message) { Code = code };

    public static ChangeResult Refused(ErrorCode code, string message) => new(CommandStatus.Refused, message) { Code = code };

    public static ChangeResult Later(string message, long afterMs = 0) => Later(ErrorCode.Unavailable, message, afterMs);

    public static ChangeResult Later(ErrorCode code, string message, long afterMs = 0) =>
        Refused(code, message) with { Retry = true, RetryAfterMs = afterMs };

    public CommandResult ToWire() => new()
    {
        Status = Status, Message = Message, Epoch = Epoch, Osd = Osd, Pool = Pool, Snapshot = Snapshot,
        Generation = Generation, Redeemed = Redeemed, ErrorNumber = (uint)(Code ?? 0),
    };

    public static ChangeResult FromWire(CommandResult result) => new(result.Status, result.Message)
    {
        Osd = result.Osd, Pool = result.Pool, Snapshot = result.Snapshot, Epoch = result.Epoch,
        Generation = result.Generation, Redeemed = result.Redeemed, Code = ErrorCodes.FromNumber(result.ErrorNumber),
    };
}
