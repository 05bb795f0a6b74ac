using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Volumes;

/// <summary>Refuses a volume command. Whatever its handler has changed so far is discarded.</summary>
internal sealed class VolumeRefusedException(ErrorCode code, string message) : Exception(message)
{
    public ChangeResult Result =>
        code switch
        {
            ErrorCode.VolumeNotFound or ErrorCode.SnapshotNotFound or ErrorCode.PoolNotFound => ChangeResult.NotFound(
                code,
                Message
            ),
            ErrorCode.VolumeExists or ErrorCode.SnapshotExists => ChangeResult.Exists(code, Message),
            ErrorCode.InvalidArgument or ErrorCode.InvalidName => ChangeResult.Invalid(code, Message),
            _ => ChangeResult.Refused(code, Message),
        };

    /// <summary>Refuses the command if a validation has found an error.</summary>
    /// <param name="error">The reason for the refusal, or null to continue.</param>
    public static void ThrowIf(string? error, ErrorCode code = ErrorCode.InvalidArgument)
    {
        if (error is not null)
        {
            throw new VolumeRefusedException(code, error);
        }
    }

    /// <param name="refusal">The result of a check, or null to continue.</param>
    public static void ThrowIf(ChangeResult? refusal) => ThrowIf(refusal?.Message, refusal?.Code ?? ErrorCode.Refused);
}
