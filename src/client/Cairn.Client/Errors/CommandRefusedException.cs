using Cairn.Maps.Commands;

namespace Cairn.Client;

/// <summary>The monitors refused a change of the cluster; nothing was changed. The message is theirs.</summary>
public sealed class CommandRefusedException : CairnException
{
    internal CommandRefusedException(CommandResult result)
        : base(StatusOf(result.Status), result.Message) => ErrorCode = result.Code;

    private static CairnStatus StatusOf(CommandStatus status) => status switch
    {
        CommandStatus.Invalid => CairnStatus.InvalidArgument,
        CommandStatus.NotFound => CairnStatus.NotFound,
        CommandStatus.Exists => CairnStatus.Exists,
        _ => CairnStatus.Refused,
    };
}
