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

    /// <summary>The report that the monitors have not received yet.</summary>
    private string PendingPath => Path.Combine(_dataDirectory, "crash");

    /// <summary>The last report that was sent. Its modification time is the time at which it was sent.</summary>
    private string ReportedPath => Path.Combine(_dataDirectory, "crash.told");

    /// <summary>
    /// Starts crash detection. Until the result is disposed, any exit of this process counts as a crash.
    /// </summary>
    /// <param name="dataDirectory">The daemon's data directory, which no other process uses.</param>
    public static CrashReporter Start(string dataDirectory, EntityName daemon, TimeProvider time)
    {
        CrashReporter reporter = new(dataDirectory, daemon, time);
        RunIgnoringIOErrors(reporter.RecordUncleanExitIfAny);
        RunIgnoringIOErrors(() => CrashMarker.Create(dataDirectory, time.GetUtcNow()));
        AppDomain.CurrentDomain.UnhandledException += reporter.OnUnhandledException;
        return reporter;
    }

    /// <summary>
    /// Records an exception that terminated a daemon before <see cref="Start"/> was called, or that escaped the
    /// monitored block.
    /// </summary>
    public static void Write(string dataDirectory, EntityName daemon, Exception bug, TimeProvider time)
    {
        CrashReporter reporter = new(dataDirectory, daemon, time);
        Task writing = Task.Run(() => reporter.Write(bug));
        writing.Wait(ExitTimeout);
    }

    /// <summary>Records that the process is exiting because of a bug.</summary>
    public void Write(Exception bug)
    {
        RunIgnoringIOErrors(() =>
        {
            WritePendingReport(Describe(_daemon, bug, _time));

            // The next start must not report this crash as a kill.
            CrashMarker.Remove(_dataDirectory);
        });
    }

    /// <summary>Sends the pending report, if there is one, and returns when the monitors have received it.</summary>
    /// <param name="send">Sends a report. It is retried if it throws.</param>
    public async Task SendAsync(Func<CrashReport, CancellationToken, Task> send, CancellationToken stop)
    {
        CrashReport? report = TryReadPendingReport();
        if (report is null)
        {
            return;
        }

        // Reports are spaced out, so that a daemon in a crash loop does not flood the monitors. If none has been sent
        // yet, the file does not exist, and its time is reported as very old.
        TimeSpan sinceLastReport = _time.GetUtcNow() - File.GetLastWriteTimeUtc(ReportedPath);
        bool hasReportedRecently = sinceLastReport >= TimeSpan.Zero && sinceLastReport < ReportInterval;
        if (hasReportedRecently)
        {
            await Task.Delay(ReportInterval - sinceLastReport, _time, stop);
        }

        await SendWithRetriesAsync(send, report, stop);
        RunIgnoringIOErrors(MarkPendingReportAsSent);
    }

    /// <summary>Returns the pending report, or null if there is none or it cannot be read.</summary>
    private CrashReport? TryReadPendingReport()
    {
        CrashReport? report = null;
        RunIgnoringIOErrors(() => report = ReadPendingReport());
        return report;
    }

    /// <summary>Records a clean exit.</summary>
    public void Dispose()
    {
        AppDomain.CurrentDomain.UnhandledException -= OnUnhandledException;

        Task removing = Task.Run(() => RunIgnoringIOErrors(() => CrashMarker.Remove(_dataDirectory)));
        removing.Wait(ExitTimeout);
    }

    /// <summary>Creates the report of a bug, with its stack trace and the last lines of the log.</summary>
    internal static CrashReport Describe(EntityName daemon, Exception bug, TimeProvider time)
    {
        CrashReport report = CreateReport(daemon, $"{bug.GetType().Name}: {bug.Message}", time);
        report.Stack = bug.ToString();
        report.Log.AddRange(RecentLogBuffer.All);
        return report;
    }

    private static CrashReport CreateReport(EntityName daemon, string reason, TimeProvider time)
    {
        DateTimeOffset now = time.GetUtcNow();
        return new CrashReport
        {
            Id = string.Create(CultureInfo.InvariantCulture, $"{daemon}-{now.UtcDateTime:yyyyMMdd-HHmmss}"),
            Daemon = daemon.ToString(),
            UnixMs = now.ToUnixTimeMilliseconds(),
            Version = ReleaseVersion.Text,
            Reason = reason,
            CrashCount = 1,
        };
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

    /// <summary>Sends a report, and retries after any failure until it succeeds or the daemon stops.</summary>
    private async Task SendWithRetriesAsync(
        Func<CrashReport, CancellationToken, Task> send,
        CrashReport report,
        CancellationToken stop
    )
    {
        while (true)
        {
            try
            {
                await send(report, stop);
                return;
            }
            catch (Exception)
            {
                stop.ThrowIfCancellationRequested();

                // The monitors may have no quorum at the moment.
                await Task.Delay(RetryInterval, _time, stop);
            }
        }
    }

    private void MarkPendingReportAsSent()
    {
        File.Move(PendingPath, ReportedPath, overwrite: true);
        File.SetLastWriteTimeUtc(ReportedPath, _time.GetUtcNow().UtcDateTime);
    }

    private void OnUnhandledException(object sender, UnhandledExceptionEventArgs args)
    {
        Exception bug = args.ExceptionObject as Exception ?? new InvalidOperationException($"{args.ExceptionObject}");
        Write(bug);
    }

    /// <summary>Writes a report if the previous process has left its crash marker behind.</summary>
    private void RecordUncleanExitIfAny()
    {
        DateTimeOffset? startTime = CrashMarker.FindCrashedProcessStartTime(_dataDirectory);
        if (startTime is null)
        {
            return;
        }

        string started = Timestamp.Format(startTime.Value.ToUniversalTime());
        string reason =
            $"the process that started at {started} exited unexpectedly; "
            + "possible causes include a signal, an out-of-memory kill, or a disk I/O timeout";
        WritePendingReport(CreateReport(_daemon, reason, _time));
    }

    /// <summary>
    /// Replaces the pending report, and adds this crash to its count. The stack is empty if the process was killed.
    /// </summary>
    private void WritePendingReport(CrashReport report)
    {
        CrashReport? previous = ReadPendingReport();
        report.CrashCount += previous?.CrashCount ?? 0;

        // An unreported exception is more informative than a kill, so its report is kept.
        bool isKill = report.Stack.Length == 0;
        if (isKill && previous is not null && previous.Stack.Length > 0)
        {
            previous.CrashCount = report.CrashCount;
            report = previous;
        }

        SavePendingReport(report);
    }

    private void SavePendingReport(CrashReport report)
    {
        // Use a temporary file, because the write may be partial on a full disk.
        string temporaryPath = $"{PendingPath}.new";
        File.WriteAllBytes(temporaryPath, report.ToByteArray());
        File.Move(temporaryPath, PendingPath, overwrite: true);
    }

    /// <returns>The pending report, or null if there is none or it is corrupt.</returns>
    private CrashReport? ReadPendingReport()
    {
        if (!File.Exists(PendingPath))
        {
            return null;
        }

        try
        {
            CrashReport report = CrashReport.Parser.ParseFrom(File.ReadAllBytes(PendingPath));
            return report.Daemon.Length > 0 ? report : null;
        }
        catch (InvalidProtocolBufferException)
        {
            return null;
        }
    }
}
