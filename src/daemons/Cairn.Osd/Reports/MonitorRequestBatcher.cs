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
    private readonly SortedDictionary<PgId, (ImmutableArray<OsdId> Acting, Epoch Epoch)> _pgTemps = [];
    private readonly Channel<bool> _wake = Channel.CreateBounded<bool>(
        new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite }
    );
    private Epoch _upThru;

    public void RequestUpThru(Epoch epoch)
    {
        lock (_lock)
        {
            _upThru = epoch > _upThru ? epoch : _upThru;
        }

        _wake.Writer.TryWrite(true);
    }

    public void RequestPgTemp(PgId pg, ImmutableArray<OsdId> acting, Epoch epoch)
    {
        lock (_lock)
        {
            _pgTemps[pg] = (acting, epoch);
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

    private async Task SendAsync(CancellationToken stopping)
    {
        Epoch upThru;
        List<OsdPgTempRequest> temps;
        uint upFrom = maps.Newest.GetOsd(whoami)?.UpFrom.Value ?? 0;
        lock (_lock)
        {
            upThru = _upThru;
            _upThru = Epoch.None;
            // A call carries a single epoch, so send one call per epoch that requests are based on.
            temps =
            [
                .. _pgTemps
                    .GroupBy(static t => t.Value.Epoch)
                    .Select(group =>
                        CreatePgTempRequest(group.Key, upFrom, group.Select(static t => (t.Key, t.Value.Acting)))
                    ),
            ];
            _pgTemps.Clear();
        }

        if (upThru > Epoch.None)
        {
            var request = new OsdAliveRequest
            {
                Osd = whoami.Value,
                UpFrom = upFrom,
                WantUpThru = upThru.Value,
            };
            await monitors.CallAsync((client, options) => client.OsdAliveAsync(request, options), stopping);
        }

        foreach (OsdPgTempRequest request in temps)
        {
            await monitors.CallAsync((client, options) => client.OsdPgTempAsync(request, options), stopping);
        }
    }

    private OsdPgTempRequest CreatePgTempRequest(
        Epoch epoch,
        uint upFrom,
        IEnumerable<(PgId Pg, ImmutableArray<OsdId> Acting)> entries
    )
    {
        var request = new OsdPgTempRequest
        {
            Osd = whoami.Value,
            UpFrom = upFrom,
            Epoch = epoch.Value,
        };
        foreach ((PgId pg, ImmutableArray<OsdId> acting) in entries)
        {
            var entry = new OsdPgTempRequest.Types.Entry { Pool = pg.Pool, Seed = pg.Seed };
            entry.Acting.AddRange(acting.Select(static o => o.Value));
            request.Entries.Add(entry);
        }

        return request;
    }
}
