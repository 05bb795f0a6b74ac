using Cairn.Admin.Pgs;
using Cairn.Admin.Pools;
using Cairn.Admin.Status;
using Cairn.Maps.Stats;

namespace Cairn.Web.Queries;

/// <param name="IsServing">Whether it serves I/O.</param>
/// <param name="Acting">The OSDs that serve it, the primary first.</param>
internal sealed record TroubledPg(
    string Id,
    string Pool,
    string State,
    Severity Severity,
    bool IsServing,
    string Reason,
    int[] Acting,
    ulong Objects
)
{
    public static TroubledPg From(PgReport pg, PoolInfo? pool)
    {
        PgStates states = pg.States;
        int[] acting = [.. pg.Acting.Where(IsOsd)];
        bool isServing = Severities.IsServing(states);
        Severity severity = Severities.OfPg(states);

        string copyKind = pool?.DataShards > 0 ? "shards" : "replicas";
        string copiesText = $"{acting.Length} of {pool?.Size} {copyKind}";
        string reason = ExplainInactive(pg, states, pool, acting.Length, copiesText)
            ?? ExplainActive(pg, states, copiesText);
        return new TroubledPg(pg.Pgid, pool?.Name ?? "", pg.State, severity, isServing, reason, acting, pg.Objects);
    }

    /// <summary>Whether an entry of an acting set is an OSD, and not the marker of an empty position.</summary>
    private static bool IsOsd(int id) => id is >= 0 and < int.MaxValue;

    /// <returns>Why the PG is blocked, unreported or not active, or null if it is none of these.</returns>
    private static string? ExplainInactive(
        PgReport pg,
        PgStates states,
        PoolInfo? pool,
        int runningCopies,
        string copiesText
    )
    {
        if (pg.BlockedBy.Length > 0)
        {
            string osds = string.Join(", ", pg.BlockedBy.Select(static osd => $"osd.{osd}"));
            return $"Waiting for {osds}, which may have its latest writes";
        }

        if (states.HasFlag(PgStates.Stale) || states.HasFlag(PgStates.Unknown))
        {
            return "No OSD is reporting it; start the OSDs that store it";
        }

        if (states.HasFlag(PgStates.Incomplete))
        {
            return "No running OSD has its complete history; start the OSDs that are down";
        }

        if (states.HasFlag(PgStates.Active))
        {
            return null;
        }

        if (pool is not null && runningCopies < pool.MinSize)
        {
            return $"Only {copiesText} are running, and I/O needs {pool.MinSize}";
        }

        return "Its OSDs are peering";
    }

    /// <summary>Names the worst reason why an active PG is not clean.</summary>
    private static string ExplainActive(PgReport pg, PgStates states, string copiesText)
    {
        if (pg.Unfound > 0)
        {
            return $"{Pluralize((int)pg.Unfound, "object")} cannot be found on any running OSD";
        }

        if (states.HasFlag(PgStates.Inconsistent))
        {
            return $"A scrub found {Pluralize((int)pg.ScrubErrors, "bad replica")}; repair it";
        }

        if (states.HasFlag(PgStates.BackfillTooFull) || states.HasFlag(PgStates.RecoveryTooFull))
        {
            return "The OSD that should receive its data is too full";
        }

        if (states.HasFlag(PgStates.Recovering) || states.HasFlag(PgStates.Backfilling))
        {
            int objects = (int)(pg.Degraded + pg.Misplaced);
            return $"Copying {Pluralize(objects, "object")}";
        }

        if (states.HasFlag(PgStates.RecoveryWait) || states.HasFlag(PgStates.BackfillWait))
        {
            return "Waiting for its turn to copy data";
        }

        if (states.HasFlag(PgStates.Undersized))
        {
            return $"Only {copiesText} are running; it recovers when the OSD returns, or is marked out and replaced";
        }

        if (states.HasFlag(PgStates.Remapped))
        {
            return "It is stored on other OSDs than CRUSH selects";
        }

        return "It is catching up";
    }
}

/// <param name="States">The number of PGs in each state, including the clean ones.</param>
/// <param name="Pgs">Up to 2,000 PGs that are not active and clean, those that do not serve I/O first.</param>
internal sealed record TroubledPgs(IReadOnlyDictionary<string, uint> States, IReadOnlyList<TroubledPg> Pgs)
{
    private const int MaxPgs = 2000;

    /// <summary>The severity of each state in <see cref="States"/>.</summary>
    public IReadOnlyDictionary<string, Severity> StateSeverities =>
        States.Keys.ToDictionary(static state => state, static state => Severities.OfPg(PgStateNames.Parse(state)));

    /// <summary>
    /// Lists the PGs that are not active and clean. The monitors select them by state, so a healthy cluster costs
    /// nothing however many PGs it has.
    /// </summary>
    public static async Task<TroubledPgs> FetchAsync(CairnAdmin admin, CancellationToken token)
    {
        ClusterStatus status = await admin.Cluster.GetStatusAsync(token);
        IReadOnlyDictionary<string, uint> countsByState = status.Data.PgStates;
        string[] troubledStates = [.. countsByState.Keys.Where(static state => IsTroubled(PgStateNames.Parse(state)))];
        if (troubledStates.Length == 0)
        {
            return new TroubledPgs(countsByState, []);
        }

        IReadOnlyList<PoolInfo> pools = await admin.Pools.ListAsync(token);
        Dictionary<string, PoolInfo> poolsById = pools.ToDictionary(static pool => $"{pool.Id}");

        List<TroubledPg> pgs = [];
        foreach (PgReport pg in await ListPgsAsync(admin, troubledStates, token))
        {
            // The ID of a PG has the form POOL.NUMBER.
            string poolId = pg.Pgid.Split('.')[0];
            pgs.Add(TroubledPg.From(pg, poolsById.GetValueOrDefault(poolId)));
        }

        // False sorts before true, so the PGs that do not serve I/O come first.
        return new TroubledPgs(countsByState, [.. pgs.OrderBy(static pg => pg.IsServing).Take(MaxPgs)]);
    }

    /// <summary>Lists each troubled PG in these states, such as "active+degraded", once.</summary>
    private static async Task<IEnumerable<PgReport>> ListPgsAsync(
        CairnAdmin admin,
        string[] states,
        CancellationToken token
    )
    {
        List<Task<IReadOnlyList<PgReport>>> queries = [];
        foreach (string state in states)
        {
            if (!states.Any(other => IsBroaderState(other, state)))
            {
                queries.Add(admin.Pgs.ListAsync(states: PgStateNames.Split(state), cancellationToken: token));
            }
        }

        IReadOnlyList<PgReport>[] answers = await Task.WhenAll(queries);
        IEnumerable<PgReport> found = answers.SelectMany(static pgs => pgs);
        return found.Where(static pg => IsTroubled(pg.States)).DistinctBy(static pg => pg.Pgid);
    }

    /// <summary>
    /// Whether a query for the candidate also finds the PGs in a more specific state. A query finds the PGs that have
    /// all of its flags, so "active+degraded" is broader than "active+degraded+remapped".
    /// </summary>
    private static bool IsBroaderState(string candidate, string state)
    {
        string[] candidateFlags = PgStateNames.Split(candidate);
        string[] stateFlags = PgStateNames.Split(state);
        return candidateFlags.Length < stateFlags.Length && candidateFlags.All(stateFlags.Contains);
    }

    private static bool IsTroubled(PgStates states)
    {
        const PgStates Problems = PgStates.Inconsistent | PgStates.Stale | PgStates.Remapped;
        bool isActiveAndClean = states.HasFlag(PgStates.Active | PgStates.Clean);
        bool hasProblem = (states & Problems) != PgStates.None;
        return !isActiveAndClean || hasProblem;
    }
}
