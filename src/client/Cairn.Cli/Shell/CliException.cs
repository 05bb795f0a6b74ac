namespace Cairn.Cli.Shell;

/// <summary>Ends the command. The message is the sentence that the user reads.</summary>
internal sealed class CliException(ErrorCode code, string message) : Exception(message), IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}
