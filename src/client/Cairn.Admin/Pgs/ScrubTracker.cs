using Cairn.Admin.Connection;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Admin.Pgs;

/// <summary>
/// Tracks requested scrubs and their results. A PG is done when its scrub timestamp is later than the request, both by
/// its OSD's clock. A repair is done only once recovery has replaced the bad copies, or cannot.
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
    /// Requests a scrub of each PG that is waiting for one. Requests are repeated, because they are lost when the
    /// primary changes, even briefly. A PG ignores duplicates.
    /// </summary>
    /// <param name="recheckInterval">The time after which a request is repeated.</param>
    public async Task RequestScrubAsync(
        OsdAdminClients admins,
        TimeSpan recheckInterval,
        CancellationToken cancellationToken
    )
    {
        // A PG that is being scrubbed has evidently received its request.
        HashSet<PgId> scrubbing =
        [
            .. _stats
                .Where(static s => s.States.HasFlag(PgStates.Scrubbing))
                .Select(static s => new PgId(s.Pool, s.Seed)),
        ];
        PgId[] due =
        [
            .. Waiting.Where(pg =>
                !_requested.TryGetValue(pg, out PendingScrub pendingScrub)
                || (monitors.Time.GetElapsedTime(pendingScrub.CheckedAt) >= recheckInterval && !scrubbing.Contains(pg))
            ),
        ];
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
            bool isRepairing =
                repair && stat.States.HasFlag(PgStates.Repair) && !stat.States.HasFlag(PgStates.RecoveryUnfound);
            if (
                !_requested.TryGetValue(pg, out PendingScrub pendingScrub)
                || stamp < pendingScrub.RequestedUnixMs
                || isRepairing
                || !Waiting.Remove(pg)
            )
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

    private async Task RequestScrubAsync(
        OsdAdminClients admins,
        OsdMap map,
        PgId pg,
        CancellationToken cancellationToken
    )
    {
        long first;
        lock (_requested)
        {
            first = _requested.GetValueOrDefault(pg).RequestedUnixMs;
        }

        try
        {
            ScrubPgReply reply = await admins
                .GetClient(map, map.MapPg(pg).ActingPrimary)
                .ScrubPgAsync(
                    new ScrubPgRequest
                    {
                        Pool = pg.Pool,
                        Seed = pg.Seed,
                        Deep = deep,
                        Repair = repair,
                        FirstRequestedUnixMs = first,
                    },
                    deadline: admins.Deadline,
                    cancellationToken: cancellationToken
                );
            lock (_requested)
            {
                // Keep the time of the first request: a scrub that it started may finish at any moment.
                _requested[pg] = new PendingScrub(
                    first > 0 ? first : reply.RequestedUnixMs,
                    monitors.Time.GetTimestamp()
                );
            }
        }
        catch (RpcException e)
            when (e.StatusCode
                    is StatusCode.FailedPrecondition
                        or StatusCode.Unavailable
                        or StatusCode.NotFound
                        or StatusCode.DeadlineExceeded
            )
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

    private readonly record struct PendingScrub(long RequestedUnixMs, long CheckedAt);
}
