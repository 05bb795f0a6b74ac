using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Services;

/// <summary>
/// The latest report of each registered service. Only the leader has these, in memory. Services repeat their reports,
/// so a new leader starts without any, and measures silence from the time at which it first sees a registration.
/// </summary>
public sealed class ServiceTracker
{
    /// <summary>A service that has not reported for this long is considered dead.</summary>
    public const long TimeoutMs = 60_000;

    /// <summary>S3 can be without any gateway for this long before health reports that.</summary>
    public const long S3GatewayGraceMs = 900_000;

    /// <summary>A client can make this many changes at once, which lets all of its services stop and start.</summary>
    public const int MaxChangeBurst = 2 * ServiceRegistry.MaxInstancesPerClient;

    /// <summary>After a burst, a client can make one change in this time.</summary>
    public const long ChangeIntervalMs = 1000;

    private readonly Dictionary<string, Contact> _contacts = new(StringComparer.Ordinal);

    /// <summary>The time at which each client that has made changes can make a whole burst again.</summary>
    private readonly Dictionary<string, long> _burstRefilledAtMs = new(StringComparer.Ordinal);

    /// <summary>The time of the last report of any backup service, which outlasts its registration.</summary>
    private long? _backupReportedAtMs;

    /// <summary>The time of the last report of any S3 gateway, which outlasts its registration.</summary>
    private long? _s3GatewayReportedAtMs;

    public void Clear()
    {
        _contacts.Clear();
        _burstRefilledAtMs.Clear();
        _backupReportedAtMs = null;
        _s3GatewayReportedAtMs = null;
    }

    /// <summary>Counts a client's change of the registry, unless the client has made too many recently.</summary>
    public bool TryAdmitChange(string client, long nowMs)
    {
        long refilledAtMs = Math.Max(nowMs, _burstRefilledAtMs.GetValueOrDefault(client)) + ChangeIntervalMs;
        if (refilledAtMs - nowMs > MaxChangeBurst * ChangeIntervalMs)
        {
            return false;
        }

        _burstRefilledAtMs[client] = refilledAtMs;
        return true;
    }

    /// <summary>Whether a backup service has reported within the timeout, even if it has stopped since.</summary>
    public bool HasRecentBackupReport(long nowMs) =>
        _backupReportedAtMs is not null && nowMs - _backupReportedAtMs.Value <= TimeoutMs;

    /// <summary>Whether an S3 gateway has reported within the grace period, even if it has stopped since.</summary>
    public bool HasRecentS3GatewayReport(long nowMs) =>
        _s3GatewayReportedAtMs is not null && nowMs - _s3GatewayReportedAtMs.Value <= S3GatewayGraceMs;

    /// <summary>Records the report of a registered instance.</summary>
    public void Record(string id, ServiceCondition condition, long nowMs) =>
        _contacts[id] = new Contact(nowMs, ServicePolicy.Sanitize(condition));

    /// <summary>Lists the registered instances by kind and host, each with its condition if that is known.</summary>
    public IReadOnlyList<ServiceReport> List(ServiceRegistry registry)
    {
        List<ServiceReport> reports = [];
        foreach (ServiceInstance instance in registry.List())
        {
            bool isRunning = instance.DownSinceUnixMs == 0;
            ServiceCondition? condition = isRunning ? _contacts.GetValueOrDefault(instance.Id)?.Condition : null;
            reports.Add(new ServiceReport { Instance = instance, Condition = condition });
        }

        return reports;
    }

    /// <summary>
    /// Updates this tracker from the registry, and returns a change for each service instance that has stopped
    /// reporting and has yet to be marked down or removed.
    /// </summary>
    public IReadOnlyList<Change> FindSilent(ServiceRegistry registry, OsdMap map, long nowMs)
    {
        ForgetUnregistered(registry);
        ForgetRefilledBursts(nowMs);
        TrackRegistered(registry, nowMs);

        IEnumerable<ServiceInstance> silent = registry.All.Where(instance => NeedsChange(instance, map, nowMs));
        return [.. silent.Select(static instance => new Change { ServiceSilent = instance.Id })];
    }

    /// <summary>
    /// Starts to measure the silence of the instances that are new to this leader, and records the latest contact with
    /// a running backup service and with a running S3 gateway.
    /// </summary>
    private void TrackRegistered(ServiceRegistry registry, long nowMs)
    {
        foreach (ServiceInstance instance in registry.All)
        {
            _contacts.TryAdd(instance.Id, new Contact(nowMs, Condition: null));
            if (ServicePolicy.IsRunningBackupService(instance))
            {
                _backupReportedAtMs = Math.Max(_backupReportedAtMs ?? 0, _contacts[instance.Id].AtMs);
            }

            if (ServicePolicy.IsRunningS3Gateway(instance))
            {
                _s3GatewayReportedAtMs = Math.Max(_s3GatewayReportedAtMs ?? 0, _contacts[instance.Id].AtMs);
            }
        }
    }

    private bool NeedsChange(ServiceInstance instance, OsdMap map, long nowMs)
    {
        // An instance that is already down remains registered for as long as its client exists.
        if (instance.DownSinceUnixMs != 0)
        {
            return !ClientCaps.Exists(map, instance.Entity);
        }

        return nowMs - _contacts[instance.Id].AtMs > TimeoutMs;
    }

    private void ForgetRefilledBursts(long nowMs)
    {
        string[] refilled = [.. _burstRefilledAtMs.Keys.Where(client => _burstRefilledAtMs[client] <= nowMs)];
        foreach (string client in refilled)
        {
            _burstRefilledAtMs.Remove(client);
        }
    }

    private void ForgetUnregistered(ServiceRegistry registry)
    {
        string[] unregistered = [.. _contacts.Keys.Where(id => registry.Find(id) is null)];
        foreach (string id in unregistered)
        {
            _contacts.Remove(id);
        }
    }

    /// <param name="Condition">Null if the instance has not reported to this leader.</param>
    private sealed record Contact(long AtMs, ServiceCondition? Condition);
}
