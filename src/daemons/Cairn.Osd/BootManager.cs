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
internal sealed class BootManager(
    OsdOptions options,
    Guid uuid,
    IObjectStore store,
    MonitorSession monitors,
    HeartbeatService heartbeats,
    HostPort dataAddress,
    HostPort? clusterAddress,
    ILogger logger
)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(5);

    private readonly ulong _incarnation = BitConverter.ToUInt64(Guid.NewGuid().ToByteArray());
    private readonly CancellationTokenSource _stopping = new();
    private readonly TaskCompletionSource _markedDown = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly LogThrottle _refusalLogThrottle = new();
    private SharedMapCache? _maps;
    private HostPort _adminAddress;
    private Epoch _bootEpoch;
    private int _isBooting;

    public bool IsUp { get; private set; }

    public async Task BootAsync(SharedMapCache maps, HostPort adminAddress, CancellationToken cancellationToken)
    {
        _maps = maps;
        _adminAddress = adminAddress;
        Volatile.Write(ref _isBooting, 1);
        await BootLoopAsync(cancellationToken);
    }

    public void OnMap(OsdMap map, OsdState self)
    {
        if (!self.Up && _stopping.IsCancellationRequested)
        {
            _markedDown.TrySetResult();
        }

        IsUp = self.Up && self.UpFrom >= _bootEpoch && _bootEpoch > Epoch.None;
        if (
            !self.Up
            && _bootEpoch > Epoch.None
            && map.Epoch > _bootEpoch
            && !_stopping.IsCancellationRequested
            && Interlocked.Exchange(ref _isBooting, 1) == 0
        )
        {
            logger.WronglyMarkedDown(map.Epoch);
            _ = BootLoopAsync(_stopping.Token);
        }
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

    private async Task BootLoopAsync(CancellationToken cancellationToken)
    {
        try
        {
            bool isUp = false;
            while (!isUp && !cancellationToken.IsCancellationRequested)
            {
                if (_bootEpoch > Epoch.None && !await heartbeats.IsReachableAsync(cancellationToken))
                {
                    logger.UnreachableByPeers(
                        clusterAddress is null ? $"{dataAddress}" : $"both {dataAddress} and {clusterAddress}"
                    );
                    await Task.Delay(RetryDelay, monitors.Time, cancellationToken);
                    continue;
                }

                try
                {
                    // A repeated request has no effect while this process is marked up, because its incarnation is the
                    // same.
                    OsdBootRequest request = CreateBootRequest();
                    OsdBootReply reply = await monitors.CallAsync(
                        (client, call) => client.OsdBootAsync(request, call),
                        cancellationToken
                    );
                    _bootEpoch = new Epoch(reply.Epoch);
                    IsUp = isUp = true;
                    logger.Booted(_bootEpoch);
                }
                catch (MonitorException e)
                {
                    if (_refusalLogThrottle.ShouldLog(monitors.Time))
                    {
                        logger.BootFailed(e.Message);
                    }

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
            // This is a full fence: a concurrent OnMap sees it, or its map is seen below.
            Interlocked.Exchange(ref _isBooting, 0);
        }

        // A map that arrived in the meantime may have marked this OSD down again, and the next map may not arrive for a
        // long time.
        OsdMap newest = _maps!.Newest;
        if (newest.Epoch > _bootEpoch && newest.GetOsd(options.Id) is { } self)
        {
            OnMap(newest, self);
        }
    }

    private OsdBootRequest CreateBootRequest()
    {
        var request = new OsdBootRequest
        {
            Osd = options.Id.Value,
            Fsid = ByteString.CopyFrom(options.Fsid.ToByteArray(bigEndian: true)),
            Uuid = ByteString.CopyFrom(uuid.ToByteArray(bigEndian: true)),
            DataAddress = dataAddress.ToString(),
            HeartbeatAddress = (clusterAddress ?? dataAddress).ToString(),
            AdminAddress = _adminAddress.ToString(),
            BootEpoch = _maps!.Newest.Epoch.Value,
            Newest = _maps.Newest.ToWire(),
            CrushWeight = Math.Max(0.00001, (double)store.Usage.TotalBytes / (1L << 40)),
            DeviceClass = DeviceClassDetector.Detect(options.DataDirectory),
            Disk = DiskInventory.Describe(DeviceClassDetector.GetDiskPath(options.DataDirectory)),
            UpdateCrush = true,
            Incarnation = _incarnation,
            FeatureLevel = FeatureLevel.Latest,
        };
        request.Location.AddRange(
            options.CrushLocation.Select(static l => new CrushLocation { Type = l.Type, Name = l.Name })
        );
        return request;
    }
}
