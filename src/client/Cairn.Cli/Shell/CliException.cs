namespace Cairn.Cli.Shell;

/// <summary>Fails the command. The message is shown to the user.</summary>
internal sealed class CliException(ErrorCode code, string message) : Exception(message), IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}
