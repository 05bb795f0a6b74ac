namespace Cairn.Cli.Shell;

internal static class ExitCode
{
    public const int Done = 0;
    public const int Failed = 1;

    /// <summary>The command line itself is wrong; nothing was tried.</summary>
    public const int Usage = 2;

    /// <summary>The code that a shell reports for a program ended by SIGINT.</summary>
    public const int Interrupted = 130;

    /// <summary>The code for a program ended by SIGPIPE: nobody reads its output any more.</summary>
    public const int Unread = 141;

    public static int Of(ErrorCode code) => code switch
    {
        ErrorCode.Usage => Usage,
        ErrorCode.Interrupted => Interrupted,
        _ => Failed,
    };
}
