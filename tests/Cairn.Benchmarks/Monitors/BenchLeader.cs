using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Metrics;
using Cairn.Monitor.State.Splitting;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Benchmarks.Monitors;

/// <summary>
/// A leading monitor without Raft and gRPC: the real state machine and the real judges, each called as often as <c>cairn-mon</c> calls it.
/// </summary>
internal sealed class BenchLeader
{
    public const long StepMs = 100;

    private const int ChangesPerEntryMax = 1024;
    private const long StaleAfterMs = 20_000;

    // With the default of five minutes the benchmark would be over before any OSD is due to be marked out.
    private static readonly LivenessOptions Liveness = new() { DownOutIntervalMs = 20_000 };

    private readonly Queue<Change> _waiting = new();
    private readonly ClusterStats _stats = new();
    private readonly FailureJudge _failures = new();
    private readonly SilenceJudge _silence = new();
    private MonitorState _state = MonitorState.Empty;
    private ClusterMapping? _places;

    public BenchLeader()
    {
        Propose(new Change { Genesis = new Genesis { Fsid = WireGuid.Write(Guid.NewGuid()) } });
        Commit();
    }

    public CostSheet Costs { get; } = new();

    public long NowMs { get; private set; } = 60_000;

    public OsdMap Map => _state.Map!;

    /// <summary>The sizes of the incrementals of all epochs after the first.</summary>
    public IEnumerable<int> IncrementalBytes => _state.History.AllDeltas.Select(static d => d.Length);

    public void Propose(Change change) => _waiting.Enqueue(change);

    public void Propose(Command command)
    {
        command.Id = WireGuid.Write(Guid.NewGuid());
        Propose(new Change { Command = command, Sender = new Sender { Who = "client.admin" } });
    }

    /// <summary>Takes in reports, as the bytes that came over the network.</summary>
    public void Hear(IReadOnlyList<(byte[] Osd, byte[][] Pgs)> reports) => Costs.Measure("reports", () =>
    {
        foreach ((byte[] osd, byte[][] pgs) in reports)
        {
            _stats.Report(Map, OsdStat.Parser.ParseFrom(osd), Array.ConvertAll(pgs, PgStat.Parser.ParseFrom), NowMs);
        }

        return true;
    });

    public void Hear(IReadOnlyList<FailureReport> failures) => Costs.Measure("failures", () =>
    {
        foreach (FailureReport failure in failures)
        {
            _failures.Add(Map, failure, NowMs);
        }

        return true;
    });

    /// <summary>Lets a tenth of a second pass, in which one entry is committed.</summary>
    public void Step()
    {
        NowMs += StepMs;
        Every(500, "liveness", JudgeOsds);
        Every(5000, "health", Health);
        Every(15_000, "metrics", Scrape);
        Every(60_000, "balancer", Balance);
        Every(60_000, "autoscaler", () => AutoscaleJudge.Judge(Map, Pgs(), _stats.Fullest(Map), new AutoscaleOptions()));
        Costs.Measure("log", Commit);
    }

    public HealthReport Health() => HealthJudge.Judge(Input());

    private void Every<T>(long intervalMs, string duty, Func<T> work)
    {
        if (NowMs % intervalMs == 0)
        {
            Costs.Measure(duty, work);
        }
    }

    private bool JudgeOsds()
    {
        _stats.Prune(Map);
        IEnumerable<OsdMarkDown> reported = _failures.Judge(Map, Liveness, NowMs);
        foreach (OsdMarkDown down in reported.Concat(_silence.Judge(Map, _stats, _failures, Liveness, NowMs)))
        {
            Propose(new Change { OsdMarkDown = down });
        }

        foreach (OsdMarkOut gone in OutJudge.Judge(_state, Liveness, NowMs, leadingForMs: NowMs))
        {
            Propose(new Change { OsdMarkOut = gone });
        }

        return ProgramJudge.Judge(_state, Map, _stats).IsEmpty && PgpNumJudge.Judge(Map, Pgs).IsEmpty;
    }

    private int Scrape()
    {
        HealthInput input = Input();
        return PrometheusText.Write([ClusterMetrics.Of(input, HealthJudge.Judge(input), "a", NowMs)!]).Length;
    }

    /// <summary>The plan is made and not carried out: the simulated OSDs move no data.</summary>
    private BalancerPlan Balance() => BalancerJudge.Judge(Map, Pgs(), new BalancerOptions());

    private HealthInput Input() => new(_state, Map, Pgs(), _stats, ["a"], ["a"], PoolSizeDefault: 3, LeaderForMs: NowMs);

    private PgView[] Pgs()
    {
        _places = ReferenceEquals(_places?.Map, Map) ? _places : ClusterMapping.Of(Map, _places);
        return _stats.Pgs(_places!, NowMs, StaleAfterMs);
    }

    private bool Commit()
    {
        LogEntry entry = new() { StampUnixMs = NowMs, ClockMs = NowMs, Rules = Rules.Newest, Limits = new Limits { PgsPerOsdMax = 250 } };
        while (entry.Changes.Count < ChangesPerEntryMax && _waiting.TryDequeue(out Change? change))
        {
            entry.Changes.Add(change);
        }

        if (entry.Changes.Count == 0)
        {
            return false;
        }

        AppliedEntry applied = _state.Apply(LogEntry.Parser.ParseFrom(entry.ToByteArray()));
        _state = applied.State;
        return applied.Results.FirstOrDefault(static r => r.Status != CommandStatus.Ok) is { } refused
            ? throw new InvalidOperationException(refused.Message)
            : true;
    }
}
