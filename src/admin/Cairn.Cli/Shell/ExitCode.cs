namespace Cairn.Cli.Shell;

internal static class ExitCode
{
    public const int Success = 0;
    public const int Failed = 1;

    /// <summary>The command line is invalid, and nothing was attempted.</summary>
    public const int Usage = 2;

    /// <summary>The code that a shell reports for a process terminated by SIGINT.</summary>
    public const int Interrupted = 130;

    /// <summary>
    /// The code that a shell reports for a process terminated by SIGPIPE, because the reader of its output has gone
    /// away.
    /// </summary>
    public const int BrokenPipe = 141;

    public static int FromErrorCode(ErrorCode code) =>
        code switch
        {
            ErrorCode.Usage => Usage,
            ErrorCode.Interrupted => Interrupted,
            _ => Failed,
        };
}
