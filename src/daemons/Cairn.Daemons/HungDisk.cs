using System.Diagnostics;

namespace Cairn.Daemons;

/// <summary>What a daemon does when its disk stops answering.</summary>
public static class HungDisk
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(1);

    /// <summary>Kills this process at once. An orderly shutdown would wait for the disk, and so might a log line.</summary>
    /// <param name="lastWords">Tells the monitors.</param>
    public static void End(string program, string reason, Func<string, Task> lastWords)
    {
        string line = ErrorCode.StoreFailed.Format($"{program}: {reason}");
        Task.WaitAll([Task.Run(() => Console.Error.WriteLine(line)), Task.Run(() => lastWords(reason))], Patience);
        using Process self = Process.GetCurrentProcess();
        self.Kill();
    }
}
