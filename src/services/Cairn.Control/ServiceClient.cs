using Cairn.Client;
using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Control;

/// <summary>
/// What a service, such as the S3 gateway or the CSI driver, needs from the cluster. It is thread-safe, and connects on
/// first use.
/// </summary>
/// <remarks>
/// Any method that contacts the cluster throws <see cref="AdminException"/> if the monitors are unreachable, the client
/// lacks the capability, or the request is refused.
/// </remarks>
/// <param name="options">The cluster and the service's identity.</param>
public sealed class ServiceClient(CairnClientOptions options) : IAsyncDisposable
{
    private static readonly TimeSpan ProbeTimeout = TimeSpan.FromSeconds(3);

    private readonly MonitorConnection _monitors = new(options);

    /// <summary>The ID of the cluster, according to the configuration.</summary>
    public Guid Fsid => _monitors.Config.Fsid;

    /// <summary>The directory that contains this client's certificate and the CA's.</summary>
    public string TlsDirectory => _monitors.Config.TlsDirectory;

    /// <summary>This client's secrets.</summary>
    public SecretAdmin Secrets => new(_monitors);

    /// <summary>The identities of the hosts to which this service publishes volumes.</summary>
    public VolumeHostIssuer VolumeHosts => new(_monitors);

    internal MonitorConnection Monitors => _monitors;

    /// <summary>Returns the client for objects and volumes. It is shared, and this object disposes it.</summary>
    public Task<CairnClient> GetClientAsync(CancellationToken cancellationToken = default) =>
        _monitors.GetClientAsync(cancellationToken);

    /// <inheritdoc cref="MonitorConnection.GetPoolNameAsync"/>
    public Task<string> GetPoolNameAsync(long poolId, CancellationToken cancellationToken = default) =>
        _monitors.GetPoolNameAsync(poolId, cancellationToken);

    /// <summary>
    /// Returns the bytes that a pool can still store before an OSD is full or its quota is reached. The result is 0 if
    /// the pool does not exist.
    /// </summary>
    public async Task<ulong> GetAvailableBytesAsync(string pool, CancellationToken cancellationToken = default)
    {
        DfReply clusterUsage = await _monitors.GetDfAsync(cancellationToken);
        DfReply.Types.Pool? usage = clusterUsage.Pools.FirstOrDefault(p => p.Name == pool);
        if (usage is null)
        {
            return 0;
        }

        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        ulong quotaBytes = map.Pools.GetValueOrDefault(usage.Id)?.QuotaMaxBytes ?? 0;
        bool hasQuota = quotaBytes > 0;
        if (!hasQuota)
        {
            return usage.AvailableBytes;
        }

        ulong leftInQuota = quotaBytes - Math.Min(quotaBytes, usage.Bytes);
        return Math.Min(usage.AvailableBytes, leftInQuota);
    }

    /// <summary>Returns the present time on the clock of each monitor that answers within three seconds.</summary>
    /// <returns>Nothing unless a majority has answered.</returns>
    public Task<IReadOnlyList<DateTimeOffset>> GetMonitorTimesAsync(CancellationToken cancellationToken = default) =>
        ReadMonitorTimesAsync(_monitors, cancellationToken);

    /// <inheritdoc cref="GetMonitorTimesAsync"/>
    internal static async Task<IReadOnlyList<DateTimeOffset>> ReadMonitorTimesAsync(
        MonitorConnection monitors,
        CancellationToken cancellationToken
    )
    {
        TimeProvider time = monitors.Time;
        CallOptions call = new(deadline: time.GetDeadline(ProbeTimeout), cancellationToken: cancellationToken);
        Task<ClockReading>[] probes = [.. monitors.Clients.Select(ReadClockAsync)];

        // This waits for all probes and ignores failures. SuppressThrowing requires the type Task, without a result.
        Task allProbes = Task.WhenAll(probes);
        await allProbes.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        cancellationToken.ThrowIfCancellationRequested();

        // All probes have finished, so this only collects the results of those that succeeded.
        ClockReading[] readings = await Task.WhenAll(probes.Where(static probe => probe.IsCompletedSuccessfully));
        bool hasMajority = 2 * readings.Length > probes.Length;
        if (!hasMajority)
        {
            return [];
        }

        // Each reading is advanced by the time that has passed since it was received.
        return [.. readings.Select(reading => reading.GetPresentTime(time))];

        async Task<ClockReading> ReadClockAsync(MonitorService.MonitorServiceClient monitor)
        {
            ProbeReply reply = await monitor.ProbeAsync(new ProbeRequest(), call);
            return new ClockReading(reply.UnixMs, ReceivedAt: time.GetTimestamp());
        }
    }

    /// <summary>Closes all connections.</summary>
    public ValueTask DisposeAsync() => _monitors.DisposeAsync();

    /// <summary>The time that a monitor has reported, and the local timestamp at which its reply arrived.</summary>
    private readonly record struct ClockReading(long UnixMs, long ReceivedAt)
    {
        public DateTimeOffset GetPresentTime(TimeProvider time) =>
            DateTimeOffset.FromUnixTimeMilliseconds(UnixMs) + time.GetElapsedTime(ReceivedAt);
    }
}
