using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Osd.Disks;
using Cairn.Osd.Heartbeats;
using Cairn.Osd.Maps;
using Cairn.Store;
using Google.Protobuf;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd;

/// <summary>Asks the monitors to mark this OSD up: at startup, and again whenever it was wrongly marked down.</summary>
/// <remarks>
/// At most one boot loop runs at a time. Every request carries the same incarnation number, which identifies this
/// process, so repeating a request whose reply was lost is harmless.
/// </remarks>
internal sealed class BootManager(
    OsdOptions options,
    Guid uuid,
    IObjectStore store,
    MonitorSession monitors,
    PeerProber prober,
    HostPort dataAddress,
    HostPort? clusterAddress,
    ILogger logger
)
{
    private const long BytesPerTiB = 1L << 40;
    private const double MinCrushWeight = 0.00001;

    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(5);

    private readonly ulong _incarnation = BitConverter.ToUInt64(Guid.NewGuid().ToByteArray());
    private readonly CancellationTokenSource _stopping = new();
    private readonly TaskCompletionSource _markedDown = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly LogThrottle _refusalLogThrottle = new();
    private readonly LogThrottle _holdLogThrottle = new();
    private SharedMapCache? _maps;
    private HostPort _adminAddress;

    /// <summary>The epoch in the monitors' reply to the last successful boot request.</summary>
    private Epoch _bootEpoch;

    /// <summary>1 while a boot loop is running, otherwise 0.</summary>
    private int _isBooting;

    public bool IsUp { get; private set; }

    private bool HasBooted => _bootEpoch > Epoch.None;

    /// <summary>Boots for the first time. Returns when the OSD is marked up, or when the token is canceled.</summary>
    public async Task BootAsync(SharedMapCache maps, HostPort adminAddress, CancellationToken cancellationToken)
    {
        _maps = maps;
        _adminAddress = adminAddress;
        Volatile.Write(ref _isBooting, 1);
        await BootLoopAsync(cancellationToken);
    }

    /// <summary>Updates <see cref="IsUp"/>, and boots again if the map has marked this running OSD down.</summary>
    /// <param name="self">This OSD's entry in the map.</param>
    public void OnMap(OsdMap map, OsdState self)
    {
        // StopAsync waits for the map that marks this OSD down.
        if (!self.Up && _stopping.IsCancellationRequested)
        {
            _markedDown.TrySetResult();
        }

        // An entry from before the last boot describes an earlier incarnation, and does not count.
        IsUp = self.Up && self.UpFrom >= _bootEpoch && HasBooted;

        bool isDownSinceBoot = !self.Up && HasBooted && map.Epoch > _bootEpoch;
        if (!isDownSinceBoot || _stopping.IsCancellationRequested)
        {
            return;
        }

        StartBootLoopUnlessRunning(map.Epoch);
    }

    /// <summary>
    /// Notifies the monitors that this OSD is stopping, and waits briefly for the map that marks it down. With that
    /// map, its PGs redirect their clients to the new primaries.
    /// </summary>
    public async Task StopAsync(SharedMapCache maps)
    {
        await _stopping.CancelAsync();
        if (!IsUp)
        {
            return;
        }

        try
        {
            using var timeout = new CancellationTokenSource(StopTimeout, monitors.Time);
            var request = new OsdMarkMeDownRequest
            {
                Osd = options.Id.Value,
                UpFrom = maps.Newest.GetOsd(options.Id)?.UpFrom.Value ?? 0,
            };
            await monitors.CallAsync((client, call) => client.OsdMarkMeDownAsync(request, call), timeout.Token);
            await _markedDown.Task.WaitAsync(timeout.Token);
        }
        catch (Exception e) when (e is MonitorException or OperationCanceledException)
        {
            // The other OSDs will detect that this one is down.
            logger.ReportFailed(e.Message);
        }
    }

    /// <summary>Boots again in the background after a map has marked this running OSD down.</summary>
    private void StartBootLoopUnlessRunning(Epoch markedDownIn)
    {
        bool isAlreadyBooting = Interlocked.Exchange(ref _isBooting, 1) != 0;
        if (!isAlreadyBooting)
        {
            logger.WronglyMarkedDown(markedDownIn);
            _ = BootLoopAsync(_stopping.Token);
        }
    }

    /// <summary>
    /// Repeats the boot request until the OSD is marked up or is stopping. The caller has set <see cref="_isBooting"/>,
    /// and this method clears it.
    /// </summary>
    private async Task BootLoopAsync(CancellationToken cancellationToken)
    {
        try
        {
            bool isUp = false;
            while (!isUp && !cancellationToken.IsCancellationRequested)
            {
                isUp = await TryBootAsync(cancellationToken);
                if (!isUp)
                {
                    await Task.Delay(RetryDelay, monitors.Time, cancellationToken);
                }
            }
        }
        catch (OperationCanceledException)
        {
            // The OSD is stopping.
        }
        finally
        {
            // A map that marks the OSD down starts a new boot loop only if this flag is clear, so RecheckNewestMap
            // handles one that arrived during this loop. The full memory barrier ensures that a concurrent map is not
            // missed.
            Interlocked.Exchange(ref _isBooting, 0);
        }

        RecheckNewestMap();
    }

    /// <summary>
    /// Handles the newest map again. If it marked this OSD down while a boot loop was still running, it could not start
    /// another one, and the next map may not arrive for a long time.
    /// </summary>
    private void RecheckNewestMap()
    {
        OsdMap newest = _maps!.Newest;
        OsdState? self = newest.GetOsd(options.Id);
        if (newest.Epoch > _bootEpoch && self is not null)
        {
            OnMap(newest, self);
        }
    }

    /// <summary>Makes one attempt to boot. Returns true if the monitors have marked this OSD up.</summary>
    private async Task<bool> TryBootAsync(CancellationToken cancellationToken)
    {
        OsdId[] reached = await ProbeIfHeldAsync(cancellationToken);
        try
        {
            // A repeated request has no effect while this process is marked up, because its incarnation is the same.
            OsdBootRequest request = CreateBootRequest();
            request.Reached.AddRange(reached.Select(static osd => osd.Value));
            OsdBootReply reply = await monitors.CallAsync(
                (client, call) => client.OsdBootAsync(request, call),
                cancellationToken
            );

            _bootEpoch = new Epoch(reply.Epoch);
            IsUp = true;
            logger.Booted(_bootEpoch);
            if (reply.PlacementWarning.Length > 0)
            {
                logger.NotPlacedAsRequested(reply.PlacementWarning);
            }

            return true;
        }
        catch (MonitorException e)
        {
            if (_refusalLogThrottle.ShouldLog(monitors.Time))
            {
                logger.BootFailed(e.Message);
            }

            return false;
        }
    }

    /// <summary>
    /// Returns the peers that this OSD can reach in both directions. The monitors need them to mark a held OSD up. Any
    /// other OSD probes nothing.
    /// </summary>
    private async Task<OsdId[]> ProbeIfHeldAsync(CancellationToken cancellationToken)
    {
        OsdMap map = _maps!.Newest;
        IReadOnlyList<OsdId> peers = HoldPolicy.GetPeersToProbe(map, options.Id, isSameProcess: HasBooted);
        OsdId[] reached = await prober.ProbeAsync(map, peers, cancellationToken);

        OsdId[] unreachable = [.. peers.Except(reached).Where(map.IsUp)];
        if (unreachable.Length > 0 && _holdLogThrottle.ShouldLog(monitors.Time))
        {
            string addresses = clusterAddress is null ? $"{dataAddress}" : $"{dataAddress} and {clusterAddress}";
            logger.UnreachableByPeers(addresses, string.Join(", ", unreachable));
        }

        return reached;
    }

    /// <summary>Describes this OSD to the monitors: its identity, addresses, disk and CRUSH location.</summary>
    private OsdBootRequest CreateBootRequest()
    {
        SharedMapCache maps = _maps ?? throw new InvalidOperationException("the boot manager has not been started");
        var request = new OsdBootRequest
        {
            Osd = options.Id.Value,
            Fsid = ByteString.CopyFrom(options.Fsid.ToByteArray(bigEndian: true)),
            Uuid = ByteString.CopyFrom(uuid.ToByteArray(bigEndian: true)),
            DataAddress = dataAddress.ToString(),
            HeartbeatAddress = (clusterAddress ?? dataAddress).ToString(),
            AdminAddress = _adminAddress.ToString(),
            BootEpoch = maps.Newest.Epoch.Value,
            Newest = maps.Newest.ToWire(),
            CrushWeight = Math.Max(MinCrushWeight, (double)store.Usage.TotalBytes / BytesPerTiB),
            DeviceClass = DeviceClassDetector.Detect(options.DataDirectory),
            Disk = DiskInventory.Describe(DeviceClassDetector.GetDiskPath(options.DataDirectory)),
            UpdateCrush = true,
            Incarnation = _incarnation,
            FeatureLevel = FeatureLevel.Latest,
        };

        foreach ((string type, string name) in options.CrushLocation)
        {
            request.Location.Add(new CrushLocation { Type = type, Name = name });
        }

        return request;
    }
}
