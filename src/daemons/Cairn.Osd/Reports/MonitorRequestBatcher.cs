using System.Collections.Immutable;
using System.Threading.Channels;
using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Osd.Maps;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Reports;

/// <summary>
/// Sends the PGs' up_thru and pg_temp requests to the monitors. Requests that arrive during a call are batched into the
/// next one. The response is a new map; if none arrives, the PGs repeat their requests, so a lost call is harmless.
/// </summary>
internal sealed class MonitorRequestBatcher(OsdId whoami, MonitorSession monitors, SharedMapCache maps, ILogger logger)
{
    private readonly Lock _lock = new();
    private readonly SortedDictionary<PgId, PendingPgTemp> _pgTemps = [];
    private readonly Channel<bool> _wake = Channel.CreateBounded<bool>(
        new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite }
    );

    /// <summary>The highest requested up_thru that has not been sent yet, or none.</summary>
    private Epoch _upThru;

    public void RequestUpThru(Epoch epoch)
    {
        lock (_lock)
        {
            if (epoch > _upThru)
            {
                _upThru = epoch;
            }
        }

        _wake.Writer.TryWrite(true);
    }

    public void RequestPgTemp(PgId pg, ImmutableArray<OsdId> acting, Epoch epoch)
    {
        lock (_lock)
        {
            _pgTemps[pg] = new PendingPgTemp(pg, acting, epoch);
        }

        _wake.Writer.TryWrite(true);
    }

    public async Task RunAsync(CancellationToken stopping)
    {
        await foreach (bool _ in _wake.Reader.ReadAllAsync(stopping))
        {
            try
            {
                await SendAsync(stopping);
            }
            catch (MonitorException e)
            {
                logger.ReportFailed(e.Message);
            }
        }
    }

    /// <summary>
    /// Takes all pending requests, and sends them to the monitors. The up_thru request records that this OSD was alive
    /// through an epoch, and each pg_temp request sets the temporary OSD lists of PGs.
    /// </summary>
    private async Task SendAsync(CancellationToken stopping)
    {
        uint upFrom = maps.Newest.GetOsd(whoami)?.UpFrom.Value ?? 0;
        (Epoch upThru, List<OsdPgTempRequest> pgTempRequests) = TakePendingRequests(upFrom);

        bool isUpThruRequested = upThru > Epoch.None;
        if (isUpThruRequested)
        {
            var request = new OsdAliveRequest
            {
                Osd = whoami.Value,
                UpFrom = upFrom,
                WantUpThru = upThru.Value,
            };
            await monitors.CallAsync((client, options) => client.OsdAliveAsync(request, options), stopping);
        }

        foreach (OsdPgTempRequest request in pgTempRequests)
        {
            await monitors.CallAsync((client, options) => client.OsdPgTempAsync(request, options), stopping);
        }
    }

    /// <summary>Removes and returns everything that has been requested since the previous call.</summary>
    /// <param name="upFrom">The epoch at which this OSD was marked up.</param>
    private (Epoch UpThru, List<OsdPgTempRequest> PgTemps) TakePendingRequests(uint upFrom)
    {
        lock (_lock)
        {
            Epoch upThru = _upThru;
            _upThru = Epoch.None;
            List<OsdPgTempRequest> pgTemps = CreatePgTempRequests(upFrom);
            _pgTemps.Clear();
            return (upThru, pgTemps);
        }
    }

    /// <summary>
    /// Builds the calls for the pending pg_temp requests. A call carries a single epoch, so there is one call for each
    /// epoch that requests are based on. The caller holds the lock.
    /// </summary>
    private List<OsdPgTempRequest> CreatePgTempRequests(uint upFrom)
    {
        List<OsdPgTempRequest> requests = [];
        foreach (IGrouping<Epoch, PendingPgTemp> group in _pgTemps.Values.GroupBy(static pending => pending.Epoch))
        {
            var request = new OsdPgTempRequest
            {
                Osd = whoami.Value,
                UpFrom = upFrom,
                Epoch = group.Key.Value,
            };
            foreach (PendingPgTemp pending in group)
            {
                var entry = new OsdPgTempRequest.Types.Entry { Pool = pending.Pg.Pool, Seed = pending.Pg.Seed };
                entry.Acting.AddRange(pending.Acting.Select(static osd => osd.Value));
                request.Entries.Add(entry);
            }

            requests.Add(request);
        }

        return requests;
    }

    /// <summary>
    /// The acting set that a PG has requested, and the epoch of the map that the request is based on.
    /// </summary>
    private readonly record struct PendingPgTemp(PgId Pg, ImmutableArray<OsdId> Acting, Epoch Epoch);
}
