namespace Cairn.TestSupport;

/// <summary>Prepares what a command has written to its standard error for an exact comparison.</summary>
internal static class ErrorOutput
{
    /// <summary>
    /// If the host is so busy that connecting takes seconds, any command rightly says that it is waiting. A test that
    /// rejected this notice would put an upper bound on real time.
    /// </summary>
    public static string RemoveWaitNotices(string error)
    {
        IEnumerable<string> lines = error.Split('\n').Where(static line => !IsWaitNotice(line));
        return string.Join('\n', lines);
    }

    private static bool IsWaitNotice(string line) =>
        line.EndsWith("; waiting for the monitors", StringComparison.Ordinal);
}
