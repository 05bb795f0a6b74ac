using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Osd.Heartbeats;
using Cairn.Osd.Maps;
using Cairn.Store;
using Google.Protobuf;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd;

/// <summary>Asks the monitors to mark this OSD up: at startup, and again whenever it was wrongly marked down.</summary>
internal sealed class BootKeeper(
    OsdOptions options, Guid uuid, IObjectStore store, MonitorSession monitors, HeartbeatService heartbeats, HostPort dataAddress,
    HostPort? clusterAddress, ILogger logger)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan StopPatience = TimeSpan.FromSeconds(5);

    private readonly ulong _incarnation = BitConverter.ToUInt64(Guid.NewGuid().ToByteArray());
    private readonly CancellationTokenSource _stopping = new();
    private readonly TaskCompletionSource _shownDown = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Reminder _refused = new();
    private RecentMaps? _maps;
    private HostPort _adminAddress;
    private Epoch _bootedIn;
    private int _booting;
    private uint _boots;

    public bool IsUp { get; private set; }

    public async Task BootAsync(RecentMaps maps, HostPort adminAddress, CancellationToken cancellationToken)
    {
        _maps = maps;
        _adminAddress = adminAddress;
        Volatile.Write(ref _booting, 1);
        await BootLoopAsync(cancellationToken);
    }

    public void OnMap(OsdMap map, OsdState self)
    {
        if (!self.Up && _stopping.IsCancellationRequested)
        {
            _shownDown.TrySetResult();
        }

        IsUp = self.Up && self.UpFrom >= _bootedIn && _bootedIn > Epoch.None;
        if (!self.Up && _bootedIn > Epoch.None && map.Epoch > _bootedIn && !_stopping.IsCancellationRequested
            && Interlocked.Exchange(ref _booting, 1) == 0)
        {
            logger.WronglyDown(map.Epoch);
            _ = BootLoopAsync(_stopping.Token);
        }
    }

    /// <summary>
    /// Tells the monitors that this OSD is stopping, and waits briefly for the map that marks it down. With that map its PGs redirect their
    /// clients to the new primaries.
    /// </summary>
    public async Task StopAsync(RecentMaps maps)
    {
        await _stopping.CancelAsync();
        if (!IsUp)
        {
            return;
        }

        try
        {
            using var patience = new CancellationTokenSource(StopPatience, monitors.Time);
            var request = new OsdMarkMeDownRequest { Osd = options.Id.Value, UpFrom = maps.Newest.Osd(options.Id)?.UpFrom.Value ?? 0 };
            await monitors.CallAsync((client, call) => client.OsdMarkMeDownAsync(request, call), patience.Token);
            await _shownDown.Task.WaitAsync(patience.Token);
        }
        catch (Exception e) when (e is MonitorException or OperationCanceledException)
        {
            // The other OSDs will notice that this one is gone.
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
                if (_bootedIn > Epoch.None && !await heartbeats.IsReachedAsync(cancellationToken))
                {
                    logger.NotReached(clusterAddress is null ? $"{dataAddress}" : $"both {dataAddress} and {clusterAddress}");
                    await Task.Delay(RetryDelay, monitors.Time, cancellationToken);
                    continue;
                }

                try
                {
                    // Every monitor that is tried gets the same request: a repeated incarnation counts as a single boot.
                    OsdBootRequest request = NewRequest();
                    OsdBootReply reply = await monitors.CallAsync((client, call) => client.OsdBootAsync(request, call), cancellationToken);
                    _bootedIn = new Epoch(reply.Epoch);
                    IsUp = isUp = true;
                    logger.Booted(_bootedIn);
                }
                catch (MonitorException e)
                {
                    if (_refused.IsDue(monitors.Time))
                    {
                        logger.BootRefused(e.Message);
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
            Interlocked.Exchange(ref _booting, 0); // This is a full fence: a concurrent OnMap sees it, or its map is seen below.
        }

        // A map that arrived meanwhile may show this OSD down again, and the next map may be a long time coming.
        OsdMap newest = _maps!.Newest;
        if (newest.Epoch > _bootedIn && newest.Osd(options.Id) is { } self)
        {
            OnMap(newest, self);
        }
    }

    private OsdBootRequest NewRequest()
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
            DeviceClass = DeviceClass.Of(options.DataDirectory),
            UpdateCrush = true,
            Incarnation = _incarnation + _boots++,
            Rules = ProgramRules.Newest,
        };
        request.Location.AddRange(options.CrushLocation.Select(static l => new CrushLocation { Type = l.Type, Name = l.Name }));
        return request;
    }
}
