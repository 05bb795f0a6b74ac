using Cairn.Admin.Pgs;
using Cairn.Admin.Pools;

namespace Cairn.Web.Queries;

/// <param name="IsServing">Whether it serves I/O.</param>
/// <param name="Acting">The OSDs that serve it, the primary first.</param>
internal sealed record TroubledPg(
    string Id,
    string Pool,
    string State,
    bool IsServing,
    string Reason,
    int[] Acting,
    ulong Objects
)
{
    public static TroubledPg From(PgReport pg, PoolInfo? pool)
    {
        string[] states = pg.State.Split('+');
        int[] acting = [.. pg.Acting.Where(static osd => osd is >= 0 and < int.MaxValue)];
        bool Is(params string[] any) => states.Intersect(any).Any();
        string copies = $"{acting.Length} of {pool?.Size} {(pool?.DataShards > 0 ? "shards" : "replicas")}";
        string reason =
            pg.BlockedBy.Length > 0
                ? $"Waiting for {string.Join(", ", pg.BlockedBy.Select(static osd => $"osd.{osd}"))}, which may have its latest writes"
            : Is("stale", "unknown") ? "No OSD is reporting it; start the OSDs that store it"
            : Is("incomplete") ? "No running OSD has its complete history; start the OSDs that are down"
            : !Is("active") && acting.Length < pool?.MinSize
                ? $"Only {copies} are running, and I/O needs {pool.MinSize}"
            : !Is("active") ? "Its OSDs are peering"
            : pg.Unfound > 0 ? $"{Pluralize((int)pg.Unfound, "object")} cannot be found on any running OSD"
            : Is("inconsistent") ? $"A scrub found {Pluralize((int)pg.ScrubErrors, "bad replica")}; repair it"
            : Is("backfill_toofull", "recovery_toofull") ? "The OSD that should receive its data is too full"
            : Is("recovering", "backfilling") ? $"Copying {Pluralize((int)(pg.Degraded + pg.Misplaced), "object")}"
            : Is("recovery_wait", "backfill_wait") ? "Waiting for its turn to copy data"
            : Is("undersized")
                ? $"Only {copies} are running; it recovers when the OSD returns, or is marked out and replaced"
            : Is("remapped") ? "It is stored on other OSDs than CRUSH selects"
            : "It is catching up";
        return new(pg.Pgid, pool?.Name ?? "", pg.State, Is("active") && !Is("stale"), reason, acting, pg.Objects);
    }
}

/// <param name="States">The number of PGs in each state, including the clean ones.</param>
/// <param name="Pgs">Up to 2,000 PGs that are not active and clean, those that do not serve I/O first.</param>
internal sealed record TroubledPgs(IReadOnlyDictionary<string, uint> States, IReadOnlyList<TroubledPg> Pgs)
{
    /// <summary>The monitors select the PGs, so a healthy cluster costs nothing however many it has.</summary>
    public static async Task<TroubledPgs> FetchAsync(CairnAdmin admin, CancellationToken token)
    {
        IReadOnlyDictionary<string, uint> states = (await admin.Cluster.GetStatusAsync(token)).Data.PgStates;
        string[][] troubled = [.. states.Keys.Where(IsTroubled).Select(static state => state.Split('+'))];
        Dictionary<string, PoolInfo> pools = (
            troubled.Length == 0 ? [] : await admin.Pools.ListAsync(token)
        ).ToDictionary(p => $"{p.Id}");
        IReadOnlyList<PgReport>[] found = await Task.WhenAll(
            troubled
                .Where(state => !troubled.Any(other => other.Length < state.Length && other.All(state.Contains)))
                .Select(state => admin.Pgs.ListAsync(states: state, cancellationToken: token))
        );
        return new(
            states,
            [
                .. found
                    .SelectMany(static pgs => pgs)
                    .Where(static pg => IsTroubled(pg.State))
                    .DistinctBy(static pg => pg.Pgid)
                    .Select(pg => TroubledPg.From(pg, pools.GetValueOrDefault(pg.Pgid.Split('.')[0])))
                    .OrderBy(static pg => pg.IsServing)
                    .Take(2000),
            ]
        );
    }

    private static bool IsTroubled(string state) =>
        state.Split('+') is var all
        && !(
            all.Contains("active")
            && all.Contains("clean")
            && !all.Intersect(["inconsistent", "stale", "remapped"]).Any()
        );
}
