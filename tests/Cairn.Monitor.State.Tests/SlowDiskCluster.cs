using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.SlowDisks;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

/// <summary>
/// Runs the policies for slow disks and for mark-out on the real state machine, second by second. The OSDs are models
/// that report a latency and try to boot whenever they are down. Recovery takes no time.
/// </summary>
internal sealed class SlowDiskCluster(World world)
{
    private SlowDiskPolicy _policy = new();
    private IReadOnlyDictionary<OsdId, string> _descriptions = new Dictionary<OsdId, string>();

    public World World => world;

    /// <summary>Returns the write latency of an OSD in milliseconds, or 0 if it is idle.</summary>
    public Func<int, int> WriteLatencyMs { get; set; } = static _ => 1;

    public Func<int, int> ReadLatencyMs { get; set; } = static _ => 0;

    /// <summary>The share of each disk that is in use, all of it by PGs.</summary>
    public double Utilization { get; set; } = 0.1;

    /// <summary>Changes what is reported about each PG.</summary>
    public Func<PgView, PgView> AdjustPg { get; set; } = static view => view;

    public HashSet<int> Stopped { get; } = [];

    /// <summary>The steps that the policy has proposed.</summary>
    public List<SlowDiskAction> Actions { get; } = [];

    public void ChangeLeader() => _policy = new SlowDiskPolicy();

    public void Stop(int osd)
    {
        Stopped.Add(osd);
        world.MarkDown(osd);
    }

    public void Run(int seconds)
    {
        for (int second = 0; second < seconds; second++)
        {
            world.NowMs += 1000;
            RunPolicies();
            foreach (int osd in GetRunningOsds().Where(CanBoot))
            {
                world.Reboot(osd, incarnation: 1);
            }
        }
    }

    /// <summary>Returns the only line of detail of OSD_SLOW_DISK.</summary>
    public string GetHealthDetail()
    {
        HealthInput input = new(world.State, world.Map, Observe().Pgs, new ClusterStats(), ["a"], ["a"], 3, 60_000)
        {
            SlowDisks = _descriptions,
        };
        return HealthEvaluator.Evaluate(input).Checks.Single(static c => c.Code == "OSD_SLOW_DISK").Detail.Single();
    }

    private void RunPolicies()
    {
        LivenessOptions options = new();
        SlowDiskPlan plan = _policy.Evaluate(new SlowDiskInput(world.State, Report(), Observe, options, world.NowMs));
        _descriptions = plan.Descriptions;
        Actions.AddRange(plan.Changes.Select(static change => change.SlowDiskStep.Action));

        List<OsdMarkOut> markOuts = [.. AutoOutPolicy.Evaluate(world.State, options, world.NowMs, long.MaxValue)];
        if (markOuts.Count > 0)
        {
            var blockers = MarkOutCapacityPolicy.FindBlockers(world.Map, markOuts, Observe());
            markOuts.RemoveAll(markOut => blockers.ContainsKey(new OsdId(markOut.Osd)));
        }

        Change[] changes = [.. plan.Changes, .. markOuts.Select(static m => new Change { OsdMarkOut = m })];
        if (changes.Length > 0)
        {
            world.Apply(changes);
        }
    }

    /// <summary>A held OSD does not try, because the many refusals would only make the tests slow.</summary>
    private bool CanBoot(int osd) => world.Osd(osd) is { Up: false, SlowDisk: not SlowDiskState.Held };

    private IEnumerable<int> GetRunningOsds() => Enumerable.Range(0, world.Map.Osds.Length).Except(Stopped);

    private OsdStat[] Report() => [.. GetRunningOsds().Select(Report)];

    private OsdStat Report(int osd)
    {
        const ulong CapacityBytes = 1 << 30;
        ulong usedBytes = (ulong)(Utilization * CapacityBytes);
        return new OsdStat
        {
            Osd = osd,
            CommitLatencyUs = 1000 * (ulong)WriteLatencyMs(osd),
            ReadLatencyUs = 1000 * (ulong)ReadLatencyMs(osd),
            CapacityBytes = CapacityBytes,
            UsedBytes = usedBytes,
            AvailableBytes = CapacityBytes - usedBytes,
        };
    }

    private ClusterObservation Observe() =>
        new([.. world.Map.EnumeratePgs().Select(GetView).Select(AdjustPg)], Report(), Monitors: []);

    private PgView GetView(PgId pg)
    {
        Pool pool = world.Map.Pools[pg.Pool];
        PgMapping mapping = world.Map.MapPg(pg);
        int[] replicas = [.. mapping.Acting.Where(static osd => osd.IsValid).Select(static osd => osd.Value)];
        string state = "active+clean";
        if (replicas.Length < pool.Size)
        {
            state = replicas.Length < pool.MinSize ? "undersized+degraded+peered" : "active+undersized+degraded";
        }

        double clusterBytes = Utilization * (1 << 30) * world.Map.Osds.Length;
        PgStat stat = new() { CompleteReplicas = { replicas }, Bytes = (ulong)(clusterBytes / pool.PgNum / pool.Size) };
        return new PgView(pg, stat, state, PgStateNames.Parse(state), mapping);
    }
}
