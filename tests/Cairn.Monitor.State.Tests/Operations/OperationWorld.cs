using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests.Operations;

/// <summary>
/// A leader with one pool of size 3. It tracks which OSDs have each PG's data, and data moves only when a test says so.
/// </summary>
internal sealed class OperationWorld
{
    private readonly Dictionary<PgId, OsdId[]> _holders;

    public OperationWorld(int osds, int perHost = 1, Action<World>? prepare = null)
    {
        World = World.WithOsds(osds, perHost);
        prepare?.Invoke(World);
        World.CreatePool("p", pgNum: 32);
        _holders = World.Map.EnumeratePgs().ToDictionary(pg => pg, pg => World.Map.MapPg(pg).Up.ToArray());
    }

    public World World { get; }

    public Func<int, OsdStat> Report { get; set; } =
        static osd => new OsdStat
        {
            Osd = osd,
            CapacityBytes = 100,
            UsedBytes = 1,
        };

    public Action<PgStat> EditStat { get; set; } = static _ => { };

    /// <summary>The PGs that have fewer than min_size replicas on OSDs that are up.</summary>
    private IEnumerable<PgId> Unavailable =>
        _holders.Keys.Where(pg => _holders[pg].Count(World.Map.IsUp) < World.Map.Pools[pg.Pool].MinSize);

    public static Command Start(OperationKind kind, int osd, bool now = false) =>
        new()
        {
            OperationStart = new OperationStart
            {
                Kind = kind,
                Osds = { osd },
                SkipDrain = now,
            },
        };

    /// <summary>
    /// Checks all commands against the same state and applies them in one entry. Those that lose are checked again.
    /// </summary>
    public ChangeResult[] Submit(params Command[] commands)
    {
        Change[] changes = [.. commands.Select(World.Change)];
        ChangeResult?[] results = new ChangeResult?[changes.Length];
        while (results.Any(static result => result is null))
        {
            ClusterObservation seen = Observe();
            for (int i = 0; i < changes.Length; i++)
            {
                // The safety policy returns a refusal, or null if it approves the change.
                results[i] ??= SafetyPolicy.Check(World.State, changes[i], seen);
            }

            int[] approved = [.. Enumerable.Range(0, results.Length).Where(i => results[i] is null)];
            IReadOnlyList<ChangeResult> applied = World.Apply([.. approved.Select(i => changes[i])]);
            foreach ((int i, ChangeResult result) in approved.Zip(applied))
            {
                results[i] = SafetyPolicy.MustCheckAgain(result) ? null : result;
            }
        }

        return results!;
    }

    /// <summary>
    /// Runs one iteration of the leader, whose state has been restored from a snapshot. OSDs stop as soon as they may.
    /// </summary>
    public void Tick()
    {
        World.State = MonitorStateCodec.Decode(MonitorStateCodec.Encode(World.State));
        ClusterObservation seen = Observe();
        OperationPlan[] plans =
        [
            .. World.State.Operations.Active.Select(o =>
                OsdOperationPolicy.Plan(World.State, o, seen, static _ => false)
            ),
        ];
        World.Apply([.. plans.Select(static p => p.Step).OfType<Change>()]);
        foreach (OsdId osd in plans.SelectMany(static p => p.OsdsToStop).Where(World.Map.IsUp).ToArray())
        {
            World.MarkDown(osd.Value);
        }
    }

    /// <summary>Completes backfill. A PG that CRUSH cannot map to enough OSDs keeps its old replicas.</summary>
    public void Recover()
    {
        foreach (PgId pg in _holders.Keys.Except(Unavailable).ToArray())
        {
            OsdId[] up = [.. World.Map.MapPg(pg).Up];
            _holders[pg] = up.Length < 3 ? [.. up.Union(_holders[pg])] : up;
        }
    }

    public void Settle()
    {
        for (int i = 0; i < 5; i++)
        {
            Tick();
            Recover();
        }
    }

    public ClusterObservation Observe() =>
        new([.. _holders.Keys.Select(CreateView)], [.. Enumerable.Range(0, World.Map.Osds.Length).Select(Report)], []);

    private PgView CreateView(PgId pg)
    {
        PgMapping mapping = World.Map.MapPg(pg);
        int[] complete = [.. mapping.Acting.Intersect(_holders[pg]).Select(static o => o.Value)];
        string state = "active+clean";
        if (complete.Length != 3)
        {
            state = Unavailable.Contains(pg) ? "peered" : "active+degraded";
        }

        return new PgView(pg, CreateStat(pg, complete), state, PgStateNames.Parse(state), mapping);
    }

    private PgStat CreateStat(PgId pg, int[] complete)
    {
        PgStat stat = new()
        {
            Pool = pg.Pool,
            Seed = pg.Seed,
            CompleteReplicas = { complete },
        };
        EditStat(stat);
        return stat;
    }
}
