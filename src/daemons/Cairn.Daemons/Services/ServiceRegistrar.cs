using Cairn.Configuration;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Daemons.Services;

/// <summary>Keeps one instance of a service registered with the monitors, and reports its condition to them.</summary>
/// <remarks>
/// Every report is complete, so a lost one, a new leader or a removed registration needs no special handling. If the
/// process dies, or cannot deregister in time, the leader notices its silence. No failure here stops the service.
/// </remarks>
internal sealed partial class ServiceRegistrar(
    CairnConfig config,
    ServiceInstance instance,
    Func<ServiceCondition> getCondition,
    TimeProvider time,
    ILogger logger
)
{
    /// <summary>How often the condition is checked for a change, which is reported at once.</summary>
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan ReportInterval = TimeSpan.FromSeconds(10);

    /// <summary>This leaves time for another attempt before the leader considers the service dead.</summary>
    private static readonly TimeSpan ReportTimeout = TimeSpan.FromSeconds(20);

    /// <summary>The time for which a stop waits for the monitors, which may have no quorum.</summary>
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(2);

    /// <summary>This is longer, because a crash report needs a new connection, and is lost otherwise.</summary>
    private static readonly TimeSpan CrashTimeout = TimeSpan.FromSeconds(10);

    /// <summary>
    /// The service's own client follows new certificates, CAs and monitors, and records them in files. A connection is
    /// reopened from those files after this time, and after any failure.
    /// </summary>
    private static readonly TimeSpan ConnectionLifetime = TimeSpan.FromMinutes(10);

    private readonly TaskCompletionSource _registered = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly LogThrottle _failureLogThrottle = new();
    private Connection? _connection;

    /// <summary>Whether a report may have reached the monitors, even if its reply has not arrived.</summary>
    private bool _mayBeRegistered;

    /// <summary>Completes when the monitors have accepted the first report.</summary>
    public Task Registered => _registered.Task;

    /// <summary>Reports until canceled, and then deregisters unless the service has failed.</summary>
    public async Task RunAsync(Func<bool> isCleanStop, CancellationToken stopping)
    {
        try
        {
            await ReportRepeatedlyAsync(stopping);
        }
        finally
        {
            if (_mayBeRegistered && isCleanStop())
            {
                await TryAsync("deregister this service", DeregisterAsync, StopTimeout, CancellationToken.None);
            }

            await DisconnectAsync();
        }
    }

    /// <exception cref="MonitorException">The monitors have not accepted the report.</exception>
    public async Task ReportCrashAsync(CrashReport report, CancellationToken cancellationToken)
    {
        CrashReport sent = new(report) { Program = instance.Kind.GetProgram(), Host = instance.Host };
        await using Connection connection = Connect();
        await connection.Session.CallAsync((monitor, call) => monitor.ReportCrashAsync(sent, call), cancellationToken);
    }

    public Task TryReportCrashAtExitAsync(CrashReport report) =>
        TryAsync("report the crash", token => ReportCrashAsync(report, token), CrashTimeout, CancellationToken.None);

    [LoggerMessage(1920, LogLevel.Warning, "cannot {What}: {Reason}")]
    private static partial void LogFailed(ILogger logger, string what, string reason);

    private async Task ReportRepeatedlyAsync(CancellationToken stopping)
    {
        ServiceCondition? lastCondition = null;
        long lastReportedAt = 0;
        using PeriodicTimer timer = new(PollInterval, time);
        do
        {
            ServiceCondition condition = getCondition();
            if (!condition.Equals(lastCondition) || time.GetElapsedTime(lastReportedAt) >= ReportInterval)
            {
                lastCondition = condition;
                lastReportedAt = time.GetTimestamp();
                await ReportAsync(condition, stopping);
            }
        } while (await timer.WaitForNextTickAsync(stopping));
    }

    private async Task ReportAsync(ServiceCondition condition, CancellationToken stopping)
    {
        bool isAccepted = await TryAsync(
            "register with the monitors",
            token => RegisterAsync(condition, token),
            ReportTimeout,
            stopping
        );

        // During a stop, the connection is still needed to deregister.
        stopping.ThrowIfCancellationRequested();
        if (!isAccepted || time.GetElapsedTime(_connection!.OpenedAt) >= ConnectionLifetime)
        {
            await DisconnectAsync();
        }
    }

    private async Task RegisterAsync(ServiceCondition condition, CancellationToken cancellationToken)
    {
        _connection ??= Connect();
        ServiceReport report = new()
        {
            Instance = instance,
            Condition = new ServiceCondition(condition)
            {
                ClientCertificateExpiryUnixMs = _connection.Identity.ExpiresUnixMs,
            },
        };

        _mayBeRegistered = true;
        await _connection.Session.CallAsync(
            (monitor, call) => monitor.RegisterServiceAsync(report, call),
            cancellationToken
        );
        _registered.TrySetResult();
    }

    private async Task DeregisterAsync(CancellationToken cancellationToken)
    {
        _connection ??= Connect();
        await _connection.Session.CallAsync(
            (monitor, call) => monitor.DeregisterServiceAsync(instance, call),
            cancellationToken
        );
    }

    /// <summary>Makes a call with a time limit, and logs a failure instead of throwing it.</summary>
    /// <returns>Whether the call has succeeded.</returns>
    private async Task<bool> TryAsync(
        string what,
        Func<CancellationToken, Task> call,
        TimeSpan timeout,
        CancellationToken stopping
    )
    {
        using TimeoutSource limit = new(timeout, time, stopping);
        try
        {
            await call(limit.Token);
            return true;
        }
        catch (Exception e)
        {
            if (!stopping.IsCancellationRequested && _failureLogThrottle.ShouldLog(time))
            {
                LogFailed(logger, what, e is OperationCanceledException ? "no leader has responded" : e.Message);
            }

            return false;
        }
    }

    private Connection Connect()
    {
        EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity, time: time);
        return new Connection(identity, new MonitorSession(config, identity, logger), time.GetTimestamp());
    }

    private async Task DisconnectAsync()
    {
        Connection? connection = _connection;
        _connection = null;
        if (connection is not null)
        {
            await connection.DisposeAsync();
        }
    }

    private sealed record Connection(EntityIdentity Identity, MonitorSession Session, long OpenedAt) : IAsyncDisposable
    {
        public async ValueTask DisposeAsync()
        {
            await Session.DisposeAsync();
            Identity.Dispose();
        }
    }
}
