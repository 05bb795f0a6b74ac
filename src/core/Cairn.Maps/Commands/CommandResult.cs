namespace Cairn.Maps.Commands;

public sealed partial class CommandResult
{
    /// <summary>
    /// The reason for a failure. Without a known code from the monitor, the status determines a general one.
    /// </summary>
    public ErrorCode Code => ErrorCodes.FromNumber(ErrorNumber) ?? GetGeneralCode(Status);

    private static ErrorCode GetGeneralCode(CommandStatus status) =>
        status switch
        {
            CommandStatus.Invalid => ErrorCode.InvalidArgument,
            CommandStatus.NotFound => ErrorCode.NotFound,
            CommandStatus.Exists => ErrorCode.AlreadyExists,
            _ => ErrorCode.Refused,
        };
}
