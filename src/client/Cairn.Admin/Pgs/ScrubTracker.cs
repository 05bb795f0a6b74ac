using Cairn.Admin.Connection;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Admin.Pgs;

/// <summary>
/// Tracks requested scrubs and their results. A PG is done when its scrub timestamp is later than the request, both by its OSD's clock.
/// </summary>
internal sealed class ScrubTracker(MonitorConnection monitors, bool deep, bool repair, IReadOnlyList<PgId> pgs)
{
    private readonly Dictionary<PgId, PendingScrub> _requested = [];
    private IReadOnlyList<PgStat> _stats = [];

    public SortedSet<PgId> Waiting { get; } = [.. pgs];

    public int CompletedCount { get; private set; }

    public List<string> Inconsistent { get; } = [];

    public ulong Errors { get; private set; }

    /// <summary>The latest statistics of the PGs that have not been scrubbed yet.</summary>
    public IEnumerable<PgStat> WaitingStats => _stats.Where(s => Waiting.Contains(new PgId(s.Pool, s.Seed)));

    /// <summary>
    /// Requests a scrub of each PG that has no pending request. An OSD remembers a request until it restarts, regardless of what happens to
    /// the PG.
    /// </summary>
    /// <param name="recheckInterval">The time after which to check whether the OSD that received the request is still the primary.</param>
    public async Task RequestScrubAsync(OsdAdminClients admins, TimeSpan recheckInterval, CancellationToken cancellationToken)
    {
        PgId[] due =
            [.. Waiting.Where(pg => !_requested.TryGetValue(pg, out PendingScrub pendingScrub)
                || monitors.Time.GetElapsedTime(pendingScrub.CheckedAt) >= recheckInterval)];
        if (due.Length == 0)
        {
            return;
        }

        OsdMap map = await monitors.GetMapAsync(cancellationToken);
        await Task.WhenAll(due.Select(pg => RequestScrubAsync(admins, map, pg, cancellationToken)));
    }

    public async Task CollectResultsAsync(CancellationToken cancellationToken)
    {
        _stats = await monitors.GetPgStatsAsync(new(), cancellationToken);
        foreach (PgStat stat in _stats)
        {
            PgId pg = new(stat.Pool, stat.Seed);
            long stamp = deep ? stat.LastDeepScrubUnixMs : stat.LastScrubUnixMs;
            if (!_requested.TryGetValue(pg, out PendingScrub pendingScrub) || stamp < pendingScrub.RequestedUnixMs || !Waiting.Remove(pg))
            {
                continue;
            }

            CompletedCount++;
            Errors += stat.ScrubErrors;
            if (stat.ScrubErrors > 0)
            {
                Inconsistent.Add(pg.ToString());
            }
        }
    }

    private async Task RequestScrubAsync(OsdAdminClients admins, OsdMap map, PgId pg, CancellationToken cancellationToken)
    {
        OsdId primary = map.MapPg(pg).ActingPrimary;
        Epoch upFrom = map.GetOsd(primary)?.UpFrom ?? Epoch.None;
        lock (_requested)
        {
            if (_requested.TryGetValue(pg, out PendingScrub given) && (given.Primary, given.UpFrom) == (primary, upFrom))
            {
                _requested[pg] = given with { CheckedAt = monitors.Time.GetTimestamp() };
                return;
            }
        }

        try
        {
            ScrubPgReply reply = await admins.GetClient(map, primary).ScrubPgAsync(
                new ScrubPgRequest { Pool = pg.Pool, Seed = pg.Seed, Deep = deep, Repair = repair },
                deadline: admins.Deadline,
                cancellationToken: cancellationToken);
            lock (_requested)
            {
                // Keep the time of the first request: a scrub that it started may finish at any moment.
                long since = _requested.TryGetValue(pg, out PendingScrub earlier) ? earlier.RequestedUnixMs : reply.RequestedUnixMs;
                _requested[pg] = new PendingScrub(since, primary, upFrom, monitors.Time.GetTimestamp());
            }
        }
        catch (RpcException e)
            when (e.StatusCode is StatusCode.FailedPrecondition or StatusCode.Unavailable
                or StatusCode.NotFound or StatusCode.DeadlineExceeded)
        {
            // The primary is changing. The next iteration sends the request to the new one.
        }
        catch (RpcException e)
        {
            cancellationToken.ThrowIfCancellationRequested();
            throw AdminException.From(e);
        }
        catch (AdminException)
        {
            // The PG currently has no primary.
        }
    }

    /// <param name="UpFrom">The epoch in which the primary that received the request came up. A restart discards the request.</param>
    private readonly record struct PendingScrub(long RequestedUnixMs, OsdId Primary, Epoch UpFrom, long CheckedAt);
}
