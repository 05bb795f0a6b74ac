using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Cli.Scrub;

/// <summary>
/// PGs that were told to scrub, and what they found. A PG is done when its stamp is later than our order, by its OSD's own clock.
/// </summary>
internal sealed class ScrubRound(Invocation cli, bool deep, bool repair, IReadOnlyList<PgId> pgs)
{
    private readonly Dictionary<PgId, Order> _ordered = [];
    private IReadOnlyList<PgStat> _stats = [];

    public SortedSet<PgId> Waiting { get; } = [.. pgs];

    public int Done { get; private set; }

    public List<string> Inconsistent { get; } = [];

    public ulong Errors { get; private set; }

    /// <summary>The last reports of the PGs that are still waiting.</summary>
    public IEnumerable<PgStat> WaitingStats => _stats.Where(s => Waiting.Contains(new PgId(s.Pool, s.Seed)));

    /// <summary>
    /// Orders a scrub of the PGs that don't have the order. An OSD keeps it as long as it runs, whatever happens to the PG.
    /// </summary>
    /// <param name="lookAgain">After this time, check whether the OSD that got the order still leads the PG.</param>
    public async Task OrderAsync(OsdAdmins admins, TimeSpan lookAgain, CancellationToken cancellationToken)
    {
        PgId[] due =
            [.. Waiting.Where(pg => !_ordered.TryGetValue(pg, out Order order) || cli.Time.GetElapsedTime(order.LookedAt) >= lookAgain)];
        if (due.Length == 0)
        {
            return;
        }

        OsdMap map = await cli.Monitors.MapAsync(cancellationToken);
        await Task.WhenAll(due.Select(pg => OrderAsync(admins, map, pg, cancellationToken)));
    }

    public async Task CollectAsync(CancellationToken cancellationToken)
    {
        _stats = await cli.Monitors.ListAsync((m, options) => m.PgDump(new PgDumpRequest(), options), cancellationToken);
        foreach (PgStat stat in _stats)
        {
            PgId pg = new(stat.Pool, stat.Seed);
            long stamp = deep ? stat.LastDeepScrubUnixMs : stat.LastScrubUnixMs;
            if (!_ordered.TryGetValue(pg, out Order order) || stamp < order.OrderedUnixMs || !Waiting.Remove(pg))
            {
                continue;
            }

            Done++;
            Errors += stat.ScrubErrors;
            if (stat.ScrubErrors > 0)
            {
                Inconsistent.Add(pg.ToString());
            }
        }
    }

    private async Task OrderAsync(OsdAdmins admins, OsdMap map, PgId pg, CancellationToken cancellationToken)
    {
        OsdId primary = map.MapPg(pg).ActingPrimary;
        Epoch upFrom = map.Osd(primary)?.UpFrom ?? Epoch.None;
        lock (_ordered)
        {
            if (_ordered.TryGetValue(pg, out Order given) && (given.Primary, given.UpFrom) == (primary, upFrom))
            {
                _ordered[pg] = given with { LookedAt = cli.Time.GetTimestamp() };
                return;
            }
        }

        try
        {
            ScrubPgReply reply = await admins.PrimaryOf(map, pg).ScrubPgAsync(
                new ScrubPgRequest { Pool = pg.Pool, Seed = pg.Seed, Deep = deep, Repair = repair },
                deadline: admins.Deadline,
                cancellationToken: cancellationToken);
            lock (_ordered)
            {
                // The first order counts: a scrub that an earlier one began may end any moment.
                long since = _ordered.TryGetValue(pg, out Order earlier) ? earlier.OrderedUnixMs : reply.OrderedUnixMs;
                _ordered[pg] = new Order(since, primary, upFrom, cli.Time.GetTimestamp());
            }
        }
        catch (RpcException e)
            when (e.StatusCode is StatusCode.FailedPrecondition or StatusCode.Unavailable
                or StatusCode.NotFound or StatusCode.DeadlineExceeded)
        {
            // Its primary changes: the next round asks the next one.
        }
        catch (CliException)
        {
            // No primary now.
        }
    }

    /// <param name="UpFrom">When the primary that got the order came up. After a restart it has forgotten the order.</param>
    private readonly record struct Order(long OrderedUnixMs, OsdId Primary, Epoch UpFrom, long LookedAt);
}
