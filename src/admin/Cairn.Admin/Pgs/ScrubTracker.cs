using Cairn.Admin.Connection;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Grpc.Core;

namespace Cairn.Admin.Pgs;

/// <summary>
/// Tracks requested scrubs and their results. A PG is done when its scrub timestamp is later than the request, both by
/// its OSD's clock. A repair is done only once recovery has replaced the bad copies, or cannot.
/// </summary>
internal sealed class ScrubTracker(MonitorConnection monitors, bool deep, bool repair, IReadOnlyList<PgId> pgs)
{
    /// <summary>How often a PG is repaired at most. An object that is written all the time may defeat every pass.</summary>
    private const int MaxRepairPasses = 3;

    private readonly Dictionary<PgId, PendingScrub> _requested = [];
    private readonly Dictionary<PgId, int> _completedPasses = [];
    private IReadOnlyList<PgStat> _stats = [];

    /// <summary>The PGs that are not done yet.</summary>
    public SortedSet<PgId> Waiting { get; } = [.. pgs];

    public int CompletedCount => Consistent.Count + Inconsistent.Count;

    /// <summary>Whether any PG is being scrubbed. The waiting ones may be queued behind one that was not chosen.</summary>
    public bool IsAnyPgScrubbing => _stats.Any(static s => s.States.HasFlag(PgStates.Scrubbing));

    /// <summary>The PGs that are done and have no errors.</summary>
    public HashSet<PgId> Consistent { get; } = [];

    /// <summary>The PGs that are done and have errors.</summary>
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
        IEnumerable<PgStat> scrubbingStats = _stats.Where(static s => s.States.HasFlag(PgStates.Scrubbing));
        HashSet<PgId> scrubbing = [.. scrubbingStats.Select(static s => new PgId(s.Pool, s.Seed))];
        PgId[] due = [.. Waiting.Where(pg => NeedsRequest(pg, scrubbing, recheckInterval))];
        if (due.Length == 0)
        {
            return;
        }

        OsdMap map = await monitors.GetMapAsync(cancellationToken);

        // The PGs of a pool that has been removed would be awaited forever.
        Waiting.RemoveWhere(pg => !map.Pools.ContainsKey(pg.Pool));
        await Task.WhenAll(
            due.Where(Waiting.Contains).Select(pg => SendRequestAsync(admins, map, pg, cancellationToken))
        );
    }

    /// <summary>
    /// Fetches the latest statistics, and moves the PGs that are done from <see cref="Waiting"/> to the totals.
    /// </summary>
    public async Task CollectResultsAsync(CancellationToken cancellationToken)
    {
        _stats = await monitors.GetPgStatsAsync(new(), cancellationToken);
        foreach (PgStat stat in _stats)
        {
            PgId pg = new(stat.Pool, stat.Seed);
            if (!Waiting.Contains(pg) || !IsDone(pg, stat))
            {
                continue;
            }

            int passes = _completedPasses.GetValueOrDefault(pg) + 1;
            _completedPasses[pg] = passes;
            if (repair && NeedsAnotherRepair(stat, passes))
            {
                _requested.Remove(pg);
                continue;
            }

            Waiting.Remove(pg);
            Errors += stat.ScrubErrors;
            if (stat.ScrubErrors > 0)
            {
                Inconsistent.Add(pg.ToString());
            }
            else
            {
                Consistent.Add(pg);
            }
        }
    }

    /// <summary>
    /// Whether errors remain that a repair can resolve. A PG forgets its repairs when it peers, and skips the objects
    /// that were written during its scrub.
    /// </summary>
    internal static bool NeedsAnotherRepair(PgStat stat, int completedPasses)
    {
        // A PG with unfound objects does not become clean, so it would never start the scrub.
        bool canScrub = !stat.States.HasFlag(PgStates.RecoveryUnfound);
        return canScrub && stat.ScrubErrors > stat.UnrepairableScrubErrors && completedPasses < MaxRepairPasses;
    }

    private static bool IsPrimaryChanging(StatusCode status) =>
        status
            is StatusCode.FailedPrecondition
                or StatusCode.Unavailable
                or StatusCode.NotFound
                or StatusCode.DeadlineExceeded;

    private bool NeedsRequest(PgId pg, HashSet<PgId> scrubbing, TimeSpan recheckInterval)
    {
        if (!_requested.TryGetValue(pg, out PendingScrub pending))
        {
            return true;
        }

        // A PG that is being scrubbed has evidently received its request.
        return monitors.Time.GetElapsedTime(pending.CheckedAt) >= recheckInterval && !scrubbing.Contains(pg);
    }

    private bool IsDone(PgId pg, PgStat stat)
    {
        if (!_requested.TryGetValue(pg, out PendingScrub pending))
        {
            return false;
        }

        long scrubbedUnixMs = deep ? stat.LastDeepScrubUnixMs : stat.LastScrubUnixMs;
        if (scrubbedUnixMs < pending.RequestedUnixMs)
        {
            return false;
        }

        bool isRepairing =
            repair && stat.States.HasFlag(PgStates.Repair) && !stat.States.HasFlag(PgStates.RecoveryUnfound);
        return !isRepairing;
    }

    /// <summary>
    /// Asks the primary OSD of a placement group (PG) to scrub it, and records the request if it is accepted. If the
    /// primary is changing or missing, nothing is recorded, so the caller asks again later.
    /// </summary>
    private async Task SendRequestAsync(
        OsdAdminClients admins,
        OsdMap map,
        PgId pg,
        CancellationToken cancellationToken
    )
    {
        // The first request carries 0. A repeat carries the time of the first, so that the primary recognizes it.
        long firstRequestedUnixMs = GetFirstRequestedUnixMs(pg);
        bool isRepeat = firstRequestedUnixMs > 0;
        ScrubPgRequest request = new()
        {
            Pool = pg.Pool,
            Seed = pg.Seed,
            Deep = deep,
            Repair = repair,
            FirstRequestedUnixMs = firstRequestedUnixMs,
        };
        try
        {
            OsdAdmin.OsdAdminClient primary = admins.GetClient(map, map.MapPg(pg).ActingPrimary);
            ScrubPgReply reply = await primary.ScrubPgAsync(
                request,
                deadline: admins.Deadline,
                cancellationToken: cancellationToken
            );

            // A repeat keeps the first request's time, so that a scrub started by that request still counts.
            long requestedUnixMs = isRepeat ? firstRequestedUnixMs : reply.RequestedUnixMs;
            RecordAcceptedRequest(pg, requestedUnixMs);
        }
        catch (RpcException e) when (IsPrimaryChanging(e.StatusCode))
        {
            // The next round of requests goes to the new primary.
        }
        catch (RpcException e)
        {
            // Any other RPC error reaches the caller. The next clause does not catch what is thrown here.
            cancellationToken.ThrowIfCancellationRequested();
            throw AdminException.From(e);
        }
        catch (AdminException)
        {
            // GetClient has failed, because the PG currently has no primary.
        }
    }

    /// <summary>Returns when a primary first accepted a request for the PG, or 0 if none has.</summary>
    private long GetFirstRequestedUnixMs(PgId pg)
    {
        lock (_requested)
        {
            return _requested.GetValueOrDefault(pg).RequestedUnixMs;
        }
    }

    private void RecordAcceptedRequest(PgId pg, long requestedUnixMs)
    {
        lock (_requested)
        {
            _requested[pg] = new PendingScrub(requestedUnixMs, monitors.Time.GetTimestamp());
        }
    }

    /// <param name="RequestedUnixMs">When the first request was accepted, by the OSD's clock.</param>
    /// <param name="CheckedAt">The local timestamp at which the latest request was accepted.</param>
    private readonly record struct PendingScrub(long RequestedUnixMs, long CheckedAt);
}
