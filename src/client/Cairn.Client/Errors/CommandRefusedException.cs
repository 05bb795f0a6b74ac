using Cairn.Maps.Commands;

namespace Cairn.Client;

/// <summary>
/// The monitors rejected a change to the cluster, and nothing was changed. The message comes from the monitors.
/// </summary>
public sealed class CommandRefusedException : CairnException
{
    internal CommandRefusedException(CommandResult result)
        : base(MapStatus(result.Status), result.Message) => ErrorCode = result.Code;

    private static CairnStatus MapStatus(CommandStatus status) =>
        status switch
        {
            CommandStatus.Invalid => CairnStatus.InvalidArgument,
            CommandStatus.NotFound => CairnStatus.NotFound,
            CommandStatus.Exists => CairnStatus.Exists,
            _ => CairnStatus.Refused,
        };
}
