using System.Collections.Concurrent;
using System.CommandLine;
using System.Runtime.ExceptionServices;
using System.Runtime.InteropServices;
using Cairn.Configuration;
using Cairn.Daemons.Services;
using Cairn.Hosting;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;
using Microsoft.Extensions.Hosting.Systemd;
using Microsoft.Extensions.Logging;

namespace Cairn.Daemons;

/// <summary>
/// Runs a daemon from its start to its exit code. It provides the configuration, logging and the notification of
/// systemd, turns signals and failures into <see cref="Stopping"/>, and reports why the daemon has failed.
/// </summary>
/// <remarks>
/// The first failure of any task stops the daemon, and determines the exit code. Later ones only follow from it. An
/// operational error is printed as one line. A bug is recorded as a crash, and is then rethrown with its stack trace.
/// </remarks>
public sealed class DaemonHost : IDisposable
{
    /// <summary>The exit codes for a stop that has timed out. A shell shows the same for a fatal signal.</summary>
    private static readonly Dictionary<PosixSignal, int> SignalExitCodes = new()
    {
        [PosixSignal.SIGINT] = 130,
        [PosixSignal.SIGQUIT] = 131,
        [PosixSignal.SIGTERM] = 143,
    };

    private readonly CancellationTokenSource _stop;
    private readonly PosixSignalRegistration[] _signals;
    private readonly SystemdNotifier _systemd = new();
    private readonly Lazy<ILoggerFactory> _loggers;
    private readonly ConcurrentQueue<Task> _backgroundTasks = [];

    /// <summary>Completes at the first signal or failure, with the exit code for a stop that then times out.</summary>
    private readonly TaskCompletionSource<int> _stopRequest = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private Exception? _failure;
    private int _exitCode;
    private ClusterMember? _member;
    private HostedService? _service;

    private DaemonHost(DaemonDescription description, ParseResult arguments, CancellationToken cancellationToken)
    {
        Description = description;
        Arguments = arguments;
        _stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        Stopping = _stop.Token;

        // A monitor logs only through its server, and a logger of its own would cost a thread.
        _loggers = new Lazy<ILoggerFactory>(() =>
            LoggerFactory.Create(logging => DaemonLogging.AddLogging(logging, Time))
        );
        _signals = [.. SignalExitCodes.Keys.Select(signal => PosixSignalRegistration.Create(signal, OnSignal))];
    }

    public ParseResult Arguments { get; }

    public TimeProvider Time { get; } = TimeProvider.System;

    /// <summary>Canceled when the daemon is asked to stop, or when one of its tasks has failed.</summary>
    public CancellationToken Stopping { get; }

    public ILoggerFactory Loggers => _loggers.Value;

    public ILogger Logger => Loggers.CreateLogger(Description.LogCategory);

    internal DaemonDescription Description { get; }

    /// <summary>Whether systemd has started this process as a unit that reports its readiness.</summary>
    internal bool IsSystemdUnit => _systemd.IsEnabled;

    internal bool HasFailed => Volatile.Read(ref _failure) is not null;

    /// <summary>Loads the daemon's configuration, and applies its log level.</summary>
    /// <inheritdoc cref="DaemonOptions.LoadConfig"/>
    public CairnConfig LoadConfig(string entity, params IEnumerable<KeyValuePair<string, string>> forced)
    {
        CairnConfig config = Description.Options.LoadConfig(Arguments, entity, forced);
        DaemonLogging.SetMinimumLevel(config);
        return config;
    }

    /// <summary>Makes this process a service that runs as a client. From now on, its crashes are reported.</summary>
    /// <inheritdoc cref="DaemonOptions.LoadConfig"/>
    public HostedService StartService(string client, params IEnumerable<KeyValuePair<string, string>> forced) =>
        StartService(LoadConfig(client, forced));

    /// <summary>Makes this process a service with a configuration from <see cref="LoadConfig"/>.</summary>
    public HostedService StartService(CairnConfig config)
    {
        _service = new HostedService(this, config);
        return _service;
    }

    /// <summary>
    /// Makes this process a monitor or an OSD. From now on, the reason for a failure is sent to the monitors, and a bug
    /// is recorded in the data directory.
    /// </summary>
    /// <param name="getMonitors">Returns the monitors that receive the reason.</param>
    /// <returns>The daemon's identity, which the host disposes.</returns>
    public EntityIdentity StartClusterMember(
        CairnConfig config,
        string dataDirectory,
        Func<IEnumerable<HostPort>> getMonitors
    )
    {
        EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity, dataDirectory);
        _member = new ClusterMember(identity, dataDirectory, getMonitors);
        return identity;
    }

    /// <summary>Notifies systemd that the daemon is ready. It may be called more than once.</summary>
    public void NotifyReady() => _systemd.Notify(ServiceState.Ready);

    /// <summary>Sets the exit code of a daemon that stops itself. Only the first call has an effect.</summary>
    public void SetExitCode(int exitCode) => Interlocked.CompareExchange(ref _exitCode, exitCode, 0);

    /// <summary>
    /// Waits until the daemon is stopping and all these tasks have ended. If one of them fails, the daemon stops.
    /// </summary>
    public async Task WaitUntilStoppedAsync(params IEnumerable<Task> tasks)
    {
        Task stopping = Task.Delay(Timeout.InfiniteTimeSpan, Time, Stopping);
        await Task.WhenAll(tasks.Append(stopping).Select(task => SuperviseAsync(() => task)));
    }

    public void Dispose()
    {
        foreach (PosixSignalRegistration signal in _signals)
        {
            signal.Dispose();
        }

        _service?.EndCrashDetection();
        _member?.Identity.Dispose();
        _stop.Dispose();
        if (_loggers.IsValueCreated)
        {
            _loggers.Value.Dispose();
        }
    }

    /// <returns>The exit code of the process.</returns>
    internal static async Task<int> RunAsync(
        DaemonDescription description,
        ParseResult arguments,
        Func<DaemonHost, Task> run,
        CancellationToken cancellationToken
    )
    {
        Exception? failure;
        using (DaemonHost host = new(description, arguments, cancellationToken))
        {
            await host.RunWithStopTimeoutAsync(run);
            failure = host._failure;
            if (failure is null)
            {
                return host._exitCode;
            }

            await host.ReportFailureAsync(failure);
        }

        // The log has been flushed, so the error is the last line.
        if (!description.IsOperationalError(failure))
        {
            ExceptionDispatchInfo.Throw(failure);
        }

        return await description.PrintErrorAsync(failure, arguments);
    }

    /// <summary>Runs a task until the daemon stops. The process waits for it, and stops if it fails.</summary>
    public void RunInBackground(Func<CancellationToken, Task> run) =>
        _backgroundTasks.Enqueue(Task.Run(() => SuperviseAsync(() => run(Stopping))));

    private async Task RunWithStopTimeoutAsync(Func<DaemonHost, Task> run)
    {
        Task work = RunToEndAsync(run);
        await Task.WhenAny(work, _stopRequest.Task);
        try
        {
            await work.WaitAsync(Description.StopTimeout, Time);
        }
        catch (TimeoutException)
        {
            SetExitCode(await _stopRequest.Task);
        }
    }

    private async Task RunToEndAsync(Func<DaemonHost, Task> run)
    {
        await SuperviseAsync(() => run(this));
        await _stop.CancelAsync();
        await Task.WhenAll(_backgroundTasks);
    }

    /// <summary>Runs a task, and stops the daemon if it fails. This method does not throw.</summary>
    private async Task SuperviseAsync(Func<Task> run)
    {
        try
        {
            await run();
        }
        catch (Exception e) when (IsInterruption(e))
        {
            // The task has ended because the daemon is stopping.
        }
        catch (Exception e)
        {
            Interlocked.CompareExchange(ref _failure, e, null);
            RequestStop(DaemonExitCode.Failed);
        }
    }

    /// <summary>
    /// Whether an exception only means that work was interrupted by the stop. A service stores nothing, so none of its
    /// errors matters by then. A monitor or an OSD that cannot close its store has failed.
    /// </summary>
    private bool IsInterruption(Exception e) =>
        Stopping.IsCancellationRequested && (Description.IsService || e is OperationCanceledException);

    private void OnSignal(PosixSignalContext context)
    {
        context.Cancel = true;
        RequestStop(SignalExitCodes[context.Signal]);
        _systemd.Notify(ServiceState.Stopping);
    }

    private void RequestStop(int exitCodeAfterTimeout)
    {
        if (_stopRequest.TrySetResult(exitCodeAfterTimeout))
        {
            // The token's callbacks must not run on the thread that delivers signals.
            _ = _stop.CancelAsync();
        }
    }

    /// <summary>
    /// Reports the failure that has stopped this process. A service reports only a bug. A cluster member (a monitor or
    /// an OSD) sends its exit reason to the monitors, and records a bug as a crash in its data directory.
    /// </summary>
    private async Task ReportFailureAsync(Exception failure)
    {
        bool isBug = !Description.IsOperationalError(failure);
        if (_service is not null && isBug)
        {
            await _service.ReportBugAsync(failure);
        }

        // If the data directory is in use, the daemon is running well in another process.
        bool isAlreadyRunning = failure is IHasErrorCode { Code: ErrorCode.StoreInUse };
        bool areMonitorsUnusable = failure is MonitorException;
        if (_member is null || isAlreadyRunning || areMonitorsUnusable)
        {
            return;
        }

        await ExitReasonReporter.ReportAsync(_member.GetMonitors(), _member.Identity, failure.Message);
        if (isBug)
        {
            CrashReporter.Write(_member.DataDirectory, _member.Identity.Name, failure, Time);
        }
    }

    private sealed record ClusterMember(
        EntityIdentity Identity,
        string DataDirectory,
        Func<IEnumerable<HostPort>> GetMonitors
    );
}
