using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Autoscaling;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Metrics;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Benchmarks.Monitors;

/// <summary>
/// A leader monitor without Raft and gRPC: the real state machine and the real policies, each called as often as
/// <c>cairn-mon</c> calls it.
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
    private readonly OsdFailureDetector _failures = new();
    private readonly ReportTimeoutDetector _silence = new();
    private MonitorState _state = MonitorState.Empty;
    private ClusterMapping? _mapping;

    public BenchLeader()
    {
        Propose(new Change { Genesis = new Genesis { Fsid = WireGuid.Write(Guid.NewGuid()) } });
        Commit();
    }

    public CpuCostTracker Costs { get; } = new();

    public long NowMs { get; private set; } = 60_000;

    public OsdMap Map => _state.Map!;

    /// <summary>The sizes of the incrementals of all epochs after the first.</summary>
    public IEnumerable<int> IncrementalBytes => _state.History.AllDeltas.Select(static d => d.Length);

    public void Propose(Change change) => _waiting.Enqueue(change);

    public void Propose(Command command)
    {
        command.Id = WireGuid.Write(Guid.NewGuid());
        Propose(
            new Change
            {
                Command = command,
                Sender = new Sender { Entity = "client.admin" },
            }
        );
    }

    /// <summary>Processes reports in their wire encoding.</summary>
    public void Receive(IReadOnlyList<(byte[] Osd, byte[][] Pgs)> reports) => Costs.Measure("reports", () =>
        {
            foreach ((byte[] osd, byte[][] pgs) in reports)
            {
                _stats.Record(
                    Map,
                    OsdStat.Parser.ParseFrom(osd),
                    Array.ConvertAll(pgs, PgStat.Parser.ParseFrom),
                    NowMs
                );
            }

            return true;
        });

    public void Receive(IReadOnlyList<FailureReport> failures) => Costs.Measure("failures", () =>
        {
            foreach (FailureReport failure in failures)
            {
                _failures.Add(Map, failure, NowMs);
            }

            return true;
        });

    /// <summary>Advances time by a tenth of a second, in which one entry is committed.</summary>
    public void Step()
    {
        NowMs += StepMs;
        RunPeriodically(500, "liveness", CheckOsds);
        RunPeriodically(5000, "health", EvaluateHealth);
        RunPeriodically(15_000, "metrics", Scrape);
        RunPeriodically(60_000, "balancer", Balance);
        RunPeriodically(60_000, "autoscaler", () =>
            PgAutoscaler.CreatePlans(Map, GetPgs(), _stats.GetFullestOsd(Map), new AutoscaleOptions())
        );
        Costs.Measure("log", Commit);
    }

    public HealthReport EvaluateHealth() => HealthEvaluator.Evaluate(BuildHealthInput());

    private void RunPeriodically<T>(long intervalMs, string task, Func<T> work)
    {
        if (NowMs % intervalMs == 0)
        {
            Costs.Measure(task, work);
        }
    }

    private bool CheckOsds()
    {
        _stats.Prune(Map);
        IEnumerable<OsdMarkDown> reported = _failures.Evaluate(Map, Liveness, NowMs);
        foreach (OsdMarkDown down in reported.Concat(_silence.Evaluate(Map, _stats, _failures, Liveness, NowMs)))
        {
            Propose(new Change { OsdMarkDown = down });
        }

        foreach (OsdMarkOut gone in AutoOutPolicy.Evaluate(_state, Liveness, NowMs, leaderForMs: NowMs))
        {
            Propose(new Change { OsdMarkOut = gone });
        }

        return OsdFeatureLevelDetector.FindChanges(_state, Map, _stats).IsEmpty
            && PgpNumPolicy.Evaluate(Map, GetPgs).IsEmpty;
    }

    private int Scrape()
    {
        HealthInput input = BuildHealthInput();
        return PrometheusText
            .Format([ClusterMetrics.Collect(input, HealthEvaluator.Evaluate(input), "a", NowMs)!])
            .Length;
    }

    /// <summary>Computes a plan without executing it, because the simulated OSDs move no data.</summary>
    private BalancerPlan Balance() =>
        BalancerPolicy.CreatePlan(
            Map,
            new ClusterObservation(GetPgs(), [.. _stats.Osds], Monitors: []),
            new BalancerOptions()
        );

    private HealthInput BuildHealthInput() =>
        new(_state, Map, GetPgs(), _stats, ["a"], ["a"], DefaultPoolSize: 3, LeaderForMs: NowMs);

    private PgView[] GetPgs()
    {
        if (!ReferenceEquals(_mapping?.Map, Map))
        {
            _mapping = ClusterMapping.Compute(Map, _mapping);
        }

        return _stats.GetPgViews(_mapping!, NowMs, StaleAfterMs);
    }

    private bool Commit()
    {
        LogEntry entry = new()
        {
            StampUnixMs = NowMs,
            ClockMs = NowMs,
            FeatureLevel = FeatureLevel.Latest,
            Limits = new Limits { PgsPerOsdMax = 250 },
        };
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
        ChangeResult? refused = applied.Results.FirstOrDefault(static r => r.Status != CommandStatus.Ok);
        if (refused is not null)
        {
            throw new InvalidOperationException(refused.Message);
        }

        return true;
    }
}
