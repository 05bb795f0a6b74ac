using System.Diagnostics;

namespace Cairn.Daemons;

/// <summary>Terminates a daemon whose disk has stopped responding.</summary>
public static class HungDiskHandler
{
    private static readonly TimeSpan ReportTimeout = TimeSpan.FromSeconds(1);

    /// <summary>
    /// Kills this process immediately. An orderly shutdown would block on the disk, and so might logging.
    /// </summary>
    /// <param name="reportExit">Reports the exit reason to the monitors.</param>
    public static void KillProcess(string program, string reason, Func<string, Task> reportExit)
    {
        string line = ErrorCode.StoreFailed.Format($"{program}: {reason}");

        // The thread pool may have no free thread, because its threads are blocked on the same disk.
        Task printing = Task.Factory.StartNew(
            () => Console.Error.WriteLine(line),
            CancellationToken.None,
            TaskCreationOptions.LongRunning,
            TaskScheduler.Default
        );
        Task reporting = Task.Run(() => reportExit(reason));
        Task.WaitAll([printing, reporting], ReportTimeout);

        using Process self = Process.GetCurrentProcess();
        self.Kill();
    }
}
