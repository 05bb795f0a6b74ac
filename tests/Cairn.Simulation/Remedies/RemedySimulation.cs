using System.Text;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;
using Cairn.Objects;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Coverage;
using Cairn.Simulation.History;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Remedies;

/// <summary>
/// Runs one history in which incidents strike a cluster while a client writes, and an administrator follows the
/// remedies of its health checks. The history must end in HEALTH_OK, and <see cref="RemedyChecker"/> judges the way there.
/// </summary>
public sealed class RemedySimulation
{
    public const string EndsHealthy = "following the remedies ends in HEALTH_OK";

    private const string PoolName = "sim";
    private const long PollIntervalUs = 100_000;
    private const long HealthIntervalUs = 500_000;
    private const long SetupTimeoutUs = 60_000_000;

    /// <summary>The time without a change after which the administrator takes the cluster to be stable.</summary>
    private const long StableUs = 2_500_000;

    /// <summary>The longest time for which the administrator watches a cluster that keeps changing.</summary>
    private const long WatchMaxUs = 15_000_000;

    /// <summary>The time without anything to do after which the administrator is stuck.</summary>
    private const long DeadEndUs = 40_000_000;

    /// <summary>Health reports an operation only after it has stalled for ten minutes.</summary>
    private const long StalledDeadEndUs = 650_000_000;

    private const int RemediesMax = 120;

    private readonly RemedyScenario _scenario;
    private readonly SeededRandom _random;
    private readonly SimCluster _simCluster;
    private readonly Hardware _hardware;
    private readonly CommandInterpreter _commands;
    private readonly List<Violation> _violations = [];

    private ObjectWriter _writer = null!;
    private RemedyChecker? _checker;
    private SimAdministrator _administrator = null!;
    private int _pendingIncidents;

    /// <summary>The latest health report, the situation at that time, and when that situation began.</summary>
    private HealthReport _health = new();
    private string _situation = "";
    private long _situationSinceUs;

    private RemedySimulation(ulong seed, RemedyScenario scenario, EventTrace trace)
    {
        _scenario = scenario;
        _random = new SeededRandom(seed);
        _simCluster = new SimCluster(_random.NextULong(), scenario.Cluster, trace);
        _hardware = new Hardware(_simCluster, _random.Fork());
        _commands = new CommandInterpreter(_simCluster, RunUntil);
    }

    private long NowUs => _simCluster.Events.NowUs;

    private SimMonitor Monitor => _simCluster.Monitor;

    private RemedyChecker Checker => _checker!;

    private bool IsStable => NowUs - _situationSinceUs >= StableUs;

    /// <param name="traceLines">The number of trace lines to retain.</param>
    public static SimulationResult Run(ulong seed, RemedyScenario scenario, int traceLines = 0)
    {
        var run = new RemedySimulation(seed, scenario, new EventTrace(traceLines));
        SimCluster simCluster = run._simCluster;
        try
        {
            run.Run();
        }
        catch (TimeoutException e)
        {
            run._violations.Add(new Violation(EndsHealthy, e.Message));
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            run._violations.Add(new Violation("no daemon crashes", e.ToString()));
        }

        IChecker?[] checkers = [run._checker, simCluster.Peering, simCluster.Durability];
        Violation[] violations = [.. checkers.SelectMany(c => c?.Check(simCluster) ?? []), .. run._violations];
        return new SimulationResult(
            seed,
            [.. violations.Select(v => v with { Text = $"{v.Text} ({scenario})" })],
            run._writer?.Writes ?? 0,
            simCluster.Events.ProcessedCount,
            simCluster.Events.NowUs,
            simCluster.Coverage,
            simCluster.Log
        );
    }

    /// <exception cref="TimeoutException">The history has not reached a healthy cluster that serves clients.</exception>
    private void Run()
    {
        CreatePool();
        _writer = new ObjectWriter(_simCluster, _random.Fork());
        Require("the first writes are answered", () => _writer.IsIdle);
        LimitCapacity();

        _checker = new RemedyChecker(_simCluster, _hardware, _writer.Objects);
        _administrator = new SimAdministrator(
            _simCluster,
            _random.Fork(),
            _scenario,
            _hardware,
            _checker,
            _commands,
            _writer,
            RunUntil
        );
        Monitor.Committed += (_, _, _) => _checker.OnMapChanged();
        _writer.Acknowledged += _checker.OnAcknowledged;
        Monitor.RunOperations();
        Monitor.RunBalancer();
        ScheduleIncidents();
        Administer();

        // Corruption that no read has met is found by the next deep scrub.
        if (new DiskSurvey(_simCluster, _simCluster.Osds).HasCorruption)
        {
            _simCluster.Trace("the periodic deep scrubs begin");
            _commands.DeepScrubAll();
            _situationSinceUs = NowUs;
            Administer();
        }

        Checker.CheckFinalRedundancy();
        Require("the writes are answered", () => _writer.IsIdle);
        _writer.ReadAll(Checker.OnFinalRead);
        Require("the final reads are answered", () => _writer.IsIdle);
        CountOutcome();
        RequireWritable();
    }

    /// <summary>Requires that the healthy cluster accepts writes to each PG, and to the objects that it has lost.</summary>
    private void RequireWritable()
    {
        // Restoring the lost objects may fill a disk of limited size.
        if (_scenario.UsedRatio > 0 && Checker.HasSeenLoss)
        {
            return;
        }

        long startUs = NowUs;
        TrackedObject[] sample = [.. _writer.Objects.DistinctBy(static target => (target.Pg, target.IsLost))];
        foreach (TrackedObject target in sample)
        {
            _writer.StartWriteIfIdle(target);
            Require($"{target.Id.Name} is written", () => target.AcknowledgedUs > startUs);
        }
    }

    private void CreatePool()
    {
        ClusterOptions options = _scenario.Cluster;
        Require("the OSDs boot", () => _simCluster.Osds.All(osd => Monitor.Map.IsUp(osd.Id)));

        PoolKind kind = options.DataShards > 0 ? PoolKind.Erasure : PoolKind.Replicated;
        var rule = new CrushRuleCreate
        {
            Name = "first",
            Root = "default",
            FailureDomain = _scenario.HostCount == 1 ? "osd" : "host",
            Kind = kind,
        };
        Monitor.Submit(new Command { CrushRuleCreate = rule });

        Command create = SimCommands.CreatePool(PoolName, options.PgCount, options.PoolSize, options.PoolMinSize);
        create.PoolCreate.Kind = kind;
        create.PoolCreate.CrushRule = rule.Name;
        create.PoolCreate.DataShards = (uint)options.DataShards;
        create.PoolCreate.StripeUnitBytes = (uint)options.StripeUnitBytes;
        Monitor.Submit(create);
        Require("the pool is clean", () => Monitor.Map.Pools.Count > 0 && _simCluster.IsClean);
    }

    /// <summary>Sizes the disks so that the fullest one has the utilization of the scenario.</summary>
    private void LimitCapacity()
    {
        if (_scenario.UsedRatio == 0)
        {
            return;
        }

        // The last writes of an erasure-coded pool are still pending, so the usage is computed from the mapping.
        long copyBytes = ObjectWriter.ObjectBytes / Math.Max(1, _scenario.Cluster.DataShards);
        IEnumerable<OsdId> holders = _writer.Objects.SelectMany(o => Monitor.Map.MapPg(o.Pg).Acting);
        long fullestBytes = copyBytes * holders.CountBy(static osd => osd).Max(static count => count.Value);

        // No advice can help if a disk is too small for a few PGs.
        long largestPgBytes = copyBytes * _writer.Objects.CountBy(static o => o.Pg).Max(static count => count.Value);
        long capacityBytes = Math.Max((long)(fullestBytes / _scenario.UsedRatio), 3 * largestPgBytes);
        foreach (SimOsd osd in _simCluster.Osds)
        {
            osd.CapacityBytes = capacityBytes;
        }
    }

    private void ScheduleIncidents()
    {
        var injector = new IncidentInjector(_simCluster, _random.Fork(), _hardware);
        long delayUs = _random.NextInRange(0, 1_000_000);
        long lastDelayUs = delayUs;
        foreach (Incident incident in _scenario.Incidents)
        {
            _pendingIncidents++;
            _simCluster.Events.Schedule(delayUs, () => Inject(injector, incident));
            lastDelayUs = delayUs;
            delayUs += _random.NextInRange(0, _scenario.IncidentGapMaxUs);
        }

        _writer.WriteUntil(NowUs + lastDelayUs + _random.NextInRange(0, 6_000_000));
    }

    private void Inject(IncidentInjector injector, Incident incident)
    {
        Checker.CheckNothingDestroyed();
        injector.Inject(incident);
        _pendingIncidents--;
        _situationSinceUs = NowUs;
        Checker.OnIncident();
        _administrator.OnIncident();
        Checker.OnGivenUp(_administrator.WronglyLostOsds);
        if (incident == Incident.Corruption && _random.NextBool(0.5))
        {
            _commands.DeepScrubAll();
        }
    }

    /// <summary>Lets the administrator act until the cluster is healthy, and no incident is pending.</summary>
    private void Administer()
    {
        int remedies = 0;
        long lastActionUs = NowUs;
        Watch();
        while (!IsFinished())
        {
            string before = _situation;
            Remedy? remedy = _administrator.Act(_health, _situation, IsStable);
            if (remedy is null)
            {
                ThrowIfStuck(idleUs: NowUs - Math.Max(lastActionUs, _hardware.LastFailureUs));
                Observe();
                continue;
            }

            remedies++;
            if (remedies > RemediesMax)
            {
                throw new TimeoutException($"{RemediesMax} remedies have not helped: {DescribeHealth()}");
            }

            lastActionUs = NowUs;
            _situationSinceUs = NowUs;
            Watch();
            if (IsStable && _situation == before)
            {
                _simCluster.Coverage.Count("futile", CoverageCounts.MaskNumbers(remedy.Title));
            }
        }
    }

    private bool IsFinished()
    {
        bool isQuiet = _pendingIncidents == 0 && NowUs > _hardware.LastFailureUs + RemedyChecker.ReportDelayUs;
        bool isIdle = _simCluster.IsClean && !Monitor.State.Operations.Active.Any();
        return isQuiet && isIdle && IsStable && _health.Status == HealthSeverity.HealthOk;
    }

    private void ThrowIfStuck(long idleUs)
    {
        long limitUs = Monitor.State.Operations.Active.Any() ? StalledDeadEndUs : DeadEndUs;
        if (idleUs > limitUs)
        {
            throw new TimeoutException($"no remedy is left: {DescribeHealth()}");
        }
    }

    /// <summary>Watches health until the cluster is stable. Sometimes the administrator does not wait that long.</summary>
    private void Watch()
    {
        long endUs = NowUs + (_random.NextBool(0.25) ? _random.NextInRange(0, StableUs) : WatchMaxUs);
        do
        {
            Observe();
        } while (!IsStable && NowUs < endUs);
    }

    /// <summary>Runs the cluster for a moment, and evaluates health.</summary>
    private void Observe()
    {
        _simCluster.Events.RunUntil(NowUs + HealthIntervalUs);
        _health = Monitor.EvaluateHealth();
        Checker.OnHealth(_health);

        string situation = DescribeSituation();
        if (situation == _situation)
        {
            return;
        }

        _simCluster.Trace($"health: {situation}");
        _situation = situation;
        _situationSinceUs = NowUs;
        foreach (HealthCheck check in _health.Checks)
        {
            _simCluster.Coverage.Count("check", check.Code);
        }
    }

    /// <summary>Describes the checks, the OSDs and the PGs, without the details that change all the time.</summary>
    private string DescribeSituation()
    {
        var text = new StringBuilder();
        text.AppendJoin(' ', _health.Checks.Select(static check => check.Code));
        foreach (SimOsd osd in _simCluster.Osds)
        {
            text.Append(Describe(osd.Id, Monitor.Map.GetOsd(osd.Id)));
        }

        foreach (PgView view in Monitor.GetPgViews())
        {
            text.Append($"; {view.Pg} {view.State} [").AppendJoin(',', view.Mapping.Acting).Append(']');

            // Another unfound object is a new problem, for which the same remedies are taken again.
            foreach (ObjectId unfound in _commands.ListUnfound(view.Pg))
            {
                text.Append($" {unfound.Name} unfound");
            }
        }

        return text.ToString();
    }

    private static string Describe(OsdId id, OsdState? osd)
    {
        if (osd is null or { Up: true, In: true })
        {
            return "";
        }

        string up = osd.Up ? "up" : $"down since {osd.DownAt}";
        string lost = osd.IsMarkedLost ? " lost" : "";
        string destroyed = osd.Destroyed ? " destroyed" : "";
        return $"; {id} {up} {(osd.In ? "in" : "out")}{lost}{destroyed}";
    }

    private string DescribeHealth()
    {
        IEnumerable<Remedy> remedies = _health.Checks.SelectMany(static check => check.Remedies).Distinct();
        return $"{_situation}; offered: {string.Join(", ", remedies.Select(static remedy => remedy.Title))}";
    }

    private void CountOutcome()
    {
        CoverageCounts coverage = _simCluster.Coverage;
        coverage.Count("cluster", $"{_scenario.HostCount} host(s), {_scenario.PoolProfile}");
        coverage.Count("outcome", Checker.HasSeenLoss ? "data was lost" : "nothing was lost");
    }

    private void Require(string goal, Func<bool> isReached)
    {
        RunUntil(isReached, SetupTimeoutUs);
        if (!isReached())
        {
            throw new TimeoutException($"timed out waiting until {goal}: {DescribeSituation()}");
        }
    }

    private void RunUntil(Func<bool> isReached, long timeoutUs)
    {
        long deadlineUs = NowUs + timeoutUs;
        while (!isReached() && NowUs < deadlineUs)
        {
            _simCluster.Events.RunUntil(NowUs + PollIntervalUs);
        }
    }
}
