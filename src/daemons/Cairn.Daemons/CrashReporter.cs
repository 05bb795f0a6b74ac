using System.Globalization;
using Cairn.Common;
using Cairn.Hosting;
using Cairn.Maps.Records;
using Google.Protobuf;

namespace Cairn.Daemons;

/// <summary>
/// Reports a daemon's crashes to the monitors. A daemon that crashes because of a bug writes a report to its data
/// directory. If it was killed, the next start detects the unclean exit. The daemon sends the report as soon as it can.
/// </summary>
/// <remarks>
/// Crash reporting must never keep a daemon from working, so a report that cannot be written, for example on a full
/// disk, is dropped. A daemon in a crash loop reports every ten minutes, with the number of crashes.
/// </remarks>
public sealed class CrashReporter : IDisposable
{
    /// <summary>The minimum interval between two reports.</summary>
    private static readonly TimeSpan ReportInterval = TimeSpan.FromMinutes(10);

    private static readonly TimeSpan RetryInterval = TimeSpan.FromSeconds(10);

    /// <summary>The maximum time to wait for the disk at exit, because the disk may be hung.</summary>
    public static readonly TimeSpan ExitTimeout = TimeSpan.FromSeconds(1);

    private readonly string _dataDirectory;
    private readonly EntityName _daemon;
    private readonly TimeProvider _time;

    private CrashReporter(string dataDirectory, EntityName daemon, TimeProvider time)
    {
        _dataDirectory = dataDirectory;
        _daemon = daemon;
        _time = time;
    }

    private string PendingPath => Path.Combine(_dataDirectory, "crash");

    private string ReportedPath => Path.Combine(_dataDirectory, "crash.told");

    /// <summary>
    /// Starts crash detection. Until the result is disposed, any exit of this process counts as a crash.
    /// </summary>
    /// <param name="dataDirectory">The daemon's data directory, which no other process uses.</param>
    public static CrashReporter Start(string dataDirectory, EntityName daemon, TimeProvider time)
    {
        CrashReporter reporter = new(dataDirectory, daemon, time);
        RunIgnoringIOErrors(() =>
        {
            if (CrashMarker.FindCrashedProcessStartTime(dataDirectory) is { } started)
            {
                string since = Timestamp.Format(started.ToUniversalTime());
                reporter.Write(
                    $"the process that started at {since} exited unexpectedly; possible causes include a signal, an out-of-memory kill, "
                        + "or a disk I/O timeout",
                    "",
                    []
                );
            }
        });
        RunIgnoringIOErrors(() => CrashMarker.Create(dataDirectory, time.GetUtcNow()));
        AppDomain.CurrentDomain.UnhandledException += reporter.OnUnhandledException;
        return reporter;
    }

    /// <summary>
    /// Records an exception that terminated a daemon before <see cref="Start"/> was called, or that escaped the
    /// monitored block.
    /// </summary>
    public static void Write(string dataDirectory, EntityName daemon, Exception bug, TimeProvider time) =>
        Task.Run(() => new CrashReporter(dataDirectory, daemon, time).Write(bug)).Wait(ExitTimeout);

    /// <summary>Records that the process is exiting because of a bug.</summary>
    public void Write(Exception bug) =>
        RunIgnoringIOErrors(() =>
        {
            Write($"{bug.GetType().Name}: {bug.Message}", bug.ToString(), RecentLogBuffer.All);
            CrashMarker.Remove(_dataDirectory); // The next start must not report this crash as a kill.
        });

    /// <summary>Sends the pending report, if there is one, and returns when the monitors have received it.</summary>
    /// <param name="send">Sends a report. It is retried if it throws.</param>
    public async Task SendAsync(Func<CrashReport, CancellationToken, Task> send, CancellationToken stop)
    {
        CrashReport? report = null;
        RunIgnoringIOErrors(() => report = Read());
        if (report is null)
        {
            return;
        }

        // A missing file counts as very old.
        TimeSpan sinceLast = _time.GetUtcNow() - File.GetLastWriteTimeUtc(ReportedPath);
        if (sinceLast >= TimeSpan.Zero && sinceLast < ReportInterval)
        {
            await Task.Delay(ReportInterval - sinceLast, _time, stop);
        }

        while (true)
        {
            try
            {
                await send(report, stop);
                break;
            }
            catch (Exception)
            {
                stop.ThrowIfCancellationRequested();
                // There is currently no quorum.
                await Task.Delay(RetryInterval, _time, stop);
            }
        }

        RunIgnoringIOErrors(() =>
        {
            File.Move(PendingPath, ReportedPath, overwrite: true);
            File.SetLastWriteTimeUtc(ReportedPath, _time.GetUtcNow().UtcDateTime);
        });
    }

    /// <summary>Records a clean exit.</summary>
    public void Dispose()
    {
        AppDomain.CurrentDomain.UnhandledException -= OnUnhandledException;
        Task.Run(() => RunIgnoringIOErrors(() => CrashMarker.Remove(_dataDirectory))).Wait(ExitTimeout);
    }

    private static void RunIgnoringIOErrors(Action action)
    {
        try
        {
            action();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidProtocolBufferException)
        {
            // Crash reporting must not keep the daemon from working.
        }
    }

    private void OnUnhandledException(object sender, UnhandledExceptionEventArgs bug) =>
        Write(bug.ExceptionObject as Exception ?? new InvalidOperationException($"{bug.ExceptionObject}"));

    private void Write(string reason, string stack, IReadOnlyList<string> log)
    {
        DateTimeOffset now = _time.GetUtcNow();
        CrashReport report = new()
        {
            Id = string.Create(CultureInfo.InvariantCulture, $"{_daemon}-{now.UtcDateTime:yyyyMMdd-HHmmss}"),
            Daemon = _daemon.ToString(),
            UnixMs = now.ToUnixTimeMilliseconds(),
            Version = ReleaseVersion.Text,
            Reason = reason,
            Stack = stack,
            CrashCount = 1 + (Read()?.CrashCount ?? 0),
            Log = { log },
        };
        if (stack.Length == 0 && Read() is { Stack.Length: > 0 } bug)
        {
            // An unreported exception is more informative than a kill.
            bug.CrashCount = report.CrashCount;
            report = bug;
        }

        // Use a temporary file, because the write may be partial on a full disk.
        string temporaryPath = $"{PendingPath}.new";
        File.WriteAllBytes(temporaryPath, report.ToByteArray());
        File.Move(temporaryPath, PendingPath, overwrite: true);
    }

    /// <returns>The pending report, or null if there is none or it is corrupt.</returns>
    private CrashReport? Read()
    {
        try
        {
            return
                File.Exists(PendingPath)
                && CrashReport.Parser.ParseFrom(File.ReadAllBytes(PendingPath)) is { Daemon.Length: > 0 } report
                ? report
                : null;
        }
        catch (InvalidProtocolBufferException)
        {
            return null;
        }
    }
}
