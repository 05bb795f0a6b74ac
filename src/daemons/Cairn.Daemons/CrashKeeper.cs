using System.Globalization;
using Cairn.Common;
using Cairn.Hosting;
using Cairn.Maps.Records;
using Google.Protobuf;

namespace Cairn.Daemons;

/// <summary>
/// Makes sure that the monitors learn of a daemon's crash. A daemon that dies of a bug writes a report into its folder. If it was killed,
/// the next start notices the unclean exit. The daemon sends the report as soon as it can.
/// </summary>
/// <remarks>
/// Nothing here may keep a daemon from its work, so a report that can't be written, for example on a full disk, is dropped. A daemon that
/// crashes at every start reports every ten minutes, with the number of crashes.
/// </remarks>
public sealed class CrashKeeper : IDisposable
{
    /// <summary>The pause between two reports, and between two attempts to send one.</summary>
    private static readonly TimeSpan PauseBetweenReports = TimeSpan.FromMinutes(10);

    private static readonly TimeSpan PauseBetweenTries = TimeSpan.FromSeconds(10);

    /// <summary>The longest wait for the disk at exit, because the disk may hang.</summary>
    public static readonly TimeSpan PatienceAtEnd = TimeSpan.FromSeconds(1);

    private readonly string _folder;
    private readonly EntityName _daemon;
    private readonly TimeProvider _time;

    private CrashKeeper(string folder, EntityName daemon, TimeProvider time)
    {
        _folder = folder;
        _daemon = daemon;
        _time = time;
    }

    private string WaitingPath => Path.Combine(_folder, "crash");

    private string ToldPath => Path.Combine(_folder, "crash.told");

    /// <summary>Starts watching. Until the result is disposed, any exit of this process counts as a crash.</summary>
    /// <param name="folder">The daemon's folder, which no other process uses.</param>
    public static CrashKeeper Begin(string folder, EntityName daemon, TimeProvider time)
    {
        CrashKeeper keeper = new(folder, daemon, time);
        Try(() =>
        {
            if (RunningMark.FindLeft(folder) is { } started)
            {
                string since = started.UtcDateTime.ToString("yyyy-MM-dd HH:mm:ss", CultureInfo.InvariantCulture);
                keeper.Write(
                    $"it had run since {since} UTC and ended without a word: by a signal, for want of memory, or because its disk hung",
                    "",
                    []);
            }
        });
        Try(() => RunningMark.Set(folder, time.GetUtcNow()));
        AppDomain.CurrentDomain.UnhandledException += keeper.OnUnhandled;
        return keeper;
    }

    /// <summary>Records a bug that ended a daemon before <see cref="Begin"/>, or left the block in which it was watched.</summary>
    public static void Write(string folder, EntityName daemon, Exception bug, TimeProvider time) =>
        Task.Run(() => new CrashKeeper(folder, daemon, time).Write(bug)).Wait(PatienceAtEnd);

    /// <summary>Records that the process is ending because of a bug.</summary>
    public void Write(Exception bug) => Try(() =>
    {
        Write($"{bug.GetType().Name}: {bug.Message}", bug.ToString(), RecentLines.All);
        RunningMark.Clear(_folder); // The next start must not report this crash as a kill.
    });

    /// <summary>Sends the waiting report, if there is one, and returns when the monitors have it.</summary>
    /// <param name="send">Sends a report. If it throws, it is tried again.</param>
    public async Task SendAsync(Func<CrashReport, CancellationToken, Task> send, CancellationToken stop)
    {
        CrashReport? report = null;
        Try(() => report = Read());
        if (report is null)
        {
            return;
        }

        TimeSpan sinceLast = _time.GetUtcNow() - File.GetLastWriteTimeUtc(ToldPath); // A missing file counts as very old.
        if (sinceLast >= TimeSpan.Zero && sinceLast < PauseBetweenReports)
        {
            await Task.Delay(PauseBetweenReports - sinceLast, _time, stop);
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
                // There is no quorum now, or a monitor's program is older than this one.
                await Task.Delay(PauseBetweenTries, _time, stop);
            }
        }

        Try(() =>
        {
            File.Move(WaitingPath, ToldPath, overwrite: true);
            File.SetLastWriteTimeUtc(ToldPath, _time.GetUtcNow().UtcDateTime);
        });
    }

    /// <summary>Records a clean exit.</summary>
    public void Dispose()
    {
        AppDomain.CurrentDomain.UnhandledException -= OnUnhandled;
        Task.Run(() => Try(() => RunningMark.Clear(_folder))).Wait(PatienceAtEnd);
    }

    private static void Try(Action action)
    {
        try
        {
            action();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidProtocolBufferException)
        {
            // Reporting a crash must not keep the daemon from its work.
        }
    }

    private void OnUnhandled(object sender, UnhandledExceptionEventArgs bug) =>
        Write(bug.ExceptionObject as Exception ?? new InvalidOperationException($"{bug.ExceptionObject}"));

    private void Write(string reason, string stack, IReadOnlyList<string> log)
    {
        DateTimeOffset now = _time.GetUtcNow();
        CrashReport report = new()
        {
            Id = string.Create(CultureInfo.InvariantCulture, $"{_daemon}-{now.UtcDateTime:yyyyMMdd-HHmmss}"),
            Daemon = _daemon.ToString(),
            UnixMs = now.ToUnixTimeMilliseconds(),
            Version = ProgramVersion.Text,
            Reason = reason,
            Stack = stack,
            Times = 1 + (Read()?.Times ?? 0),
            Log = { log },
        };
        if (stack.Length == 0 && Read() is { Stack.Length: > 0 } bug)
        {
            // A bug that nobody was told of yet says more than a kill.
            bug.Times = report.Times;
            report = bug;
        }

        string made = $"{WaitingPath}.new"; // Use a temporary file: on a full disk only part may be written.
        File.WriteAllBytes(made, report.ToByteArray());
        File.Move(made, WaitingPath, overwrite: true);
    }

    /// <returns>Null: there is none, or it is damaged.</returns>
    private CrashReport? Read()
    {
        try
        {
            return File.Exists(WaitingPath) && CrashReport.Parser.ParseFrom(File.ReadAllBytes(WaitingPath)) is { Daemon.Length: > 0 } report
                ? report
                : null;
        }
        catch (InvalidProtocolBufferException)
        {
            return null;
        }
    }
}
