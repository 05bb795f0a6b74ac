using System.Globalization;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Pg;
using Cairn.Pg.Info;
using Cairn.Simulation.Administration;
using Cairn.Simulation.Attachments;
using Cairn.Simulation.Backups;
using Cairn.Simulation.Buckets;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Faults;
using Cairn.Simulation.History;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Remedies;
using Cairn.Simulation.VolumeLosses;
using Cairn.Simulation.Volumes;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation;

/// <summary>
/// Runs one simulated cluster through one scenario and checks the result. The same seed gives the same run.
/// </summary>
/// <remarks>
/// The cluster starts, runs the workloads under the faults, and must become stable once the faults are healed. It is
/// then repaired, the workloads make their final reads, and the checkers examine the history and the disks.
/// </remarks>
public sealed class Simulation
{
    /// <summary>The main pool of a simulation.</summary>
    public const long PoolId = 1;

    private const long NeighborPoolId = 2;

    /// <summary>Even the busiest seeds need far fewer events, so exceeding this limit indicates a livelock.</summary>
    private const long EventsMax = 20_000_000;

    private const long CreatePoolAtUs = 1_000_000;
    private const long StartWorkloadsAtUs = 4_000_000;

    /// <summary>The time for which the workloads continue after the faults have ended.</summary>
    private const long WorkloadOverrunUs = 5_000_000;

    /// <summary>The time for which the snapshot workload continues after the faults have ended.</summary>
    private const long SnapshotOverrunUs = 2_000_000;

    /// <summary>The time that background work, such as a repair, is given before its result is checked.</summary>
    private const long SettleUs = 5_000_000;

    private const long StabilityCheckIntervalUs = 500_000;
    private const int StableChecksRequired = 4;

    /// <summary>The cluster counts as stable only once the run is this much longer than its fault phase.</summary>
    private const long StableAfterMinUs = 10_000_000;

    private readonly Scenario _scenario;
    private readonly SimCluster _simCluster;
    private readonly QueueChecker _queues = new();
    private readonly ContinuousReplicaChecker _replicas = new();
    private readonly FailureDetectionChecker _silence = new();
    private readonly SeededRandom _random;
    private readonly List<Violation> _violations = [];

    private Simulation(ulong seed, Scenario scenario, EventTrace trace)
    {
        _scenario = scenario;
        _random = new SeededRandom(seed);
        _simCluster = new SimCluster(_random.NextULong(), scenario.Cluster, trace);
    }

    public static SimulationResult Run(ulong seed, ScenarioOverrides limits, int traceLines = 0)
    {
        if (limits.Pairs)
        {
            return PairSimulation.Run(seed, CommandPair.FromSeed(seed), traceLines);
        }

        if (limits.Administrator)
        {
            return RemedySimulation.Run(seed, RemedyScenario.FromSeed(seed), traceLines);
        }

        if (limits.Backups)
        {
            return BackupSimulation.Run(seed, traceLines);
        }

        if (limits.VolumeLosses)
        {
            return VolumeLossSimulation.Run(seed, traceLines);
        }

        return Run(seed, Scenario.FromSeed(seed, limits), traceLines);
    }

    /// <param name="traceLines">The number of trace lines to retain. Tracing slows down the run.</param>
    public static SimulationResult Run(ulong seed, Scenario scenario, int traceLines = 0)
    {
        var trace = new EventTrace(traceLines);
        var simulation = new Simulation(seed, scenario, trace);
        try
        {
            simulation.Run();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // Any exception from the product would have crashed a daemon or an application.
            simulation._violations.Add(new Violation("no daemon crashes", e.ToString()));
        }

        return simulation.CreateResult(seed);
    }

    private SimulationResult CreateResult(ulong seed)
    {
        // Violated invariants come first, because they usually show the cause of the other violations.
        _violations.InsertRange(0, CheckInvariants());
        _violations.InsertRange(0, _scenario.Workload.Violations);

        return new SimulationResult(
            seed,
            _violations,
            CountOperations(),
            _simCluster.Events.ProcessedCount,
            _simCluster.Events.NowUs,
            _simCluster.Coverage,
            _simCluster.Log
        );
    }

    private int CountOperations() =>
        _scenario.Workload switch
        {
            VolumeWorkload volumes => volumes.Operations,
            AttachmentWorkload attachments => attachments.Operations,
            LeaseWorkload leases => leases.Operations,
            BucketWorkload buckets => buckets.Operations,
            BucketLossWorkload buckets => buckets.Operations,
            _ => _simCluster.Operations.Count,
        };

    private void Run()
    {
        StartCluster();
        _scenario.Workload.Prepare(_simCluster);

        long faultsEndUs = _simCluster.Events.NowUs + _scenario.FaultsUs;
        StartWorkloadsAndFaults(faultsEndUs);
        RunUntil(faultsEndUs);

        HealFaults();
        bool isStable = RunUntilStable(faultsEndUs + _scenario.CleanWithinUs);
        if (!isStable)
        {
            return;
        }

        // The repairs are checked before the final reads, which would fix anything that a repair has missed.
        RepairAndCheck();
        FinishWorkloads();
        isStable = RunUntilStable(_simCluster.Events.NowUs + _scenario.CleanWithinUs);
        if (!isStable)
        {
            return;
        }

        // The OSDs need time to share PG histories, trim logs and remove strays.
        RunFor(SettleUs);
        foreach (IChecker checker in GetCheckers())
        {
            _violations.AddRange(checker.Check(_simCluster));
        }
    }

    private void StartCluster()
    {
        _simCluster.Events.Schedule(CreatePoolAtUs, CreatePools);
        _queues.Start(_simCluster);
        _replicas.Start(_simCluster);
        _silence.Start(_simCluster);
        RunUntil(StartWorkloadsAtUs);
    }

    private void StartWorkloadsAndFaults(long faultsEndUs)
    {
        long workloadEndUs = faultsEndUs + WorkloadOverrunUs;
        _scenario.Workload.Start(_simCluster, _random.Fork(), PoolId, workloadEndUs);
        _scenario.ReplicatedNeighbor?.Start(_simCluster, _random.Fork(), NeighborPoolId, workloadEndUs);
        foreach (IFault fault in _scenario.Faults)
        {
            fault.Start(_simCluster, _random.Fork(), faultsEndUs);
        }

        _scenario.Snapshots?.Start(_simCluster, _random.Fork(), PoolId, faultsEndUs + SnapshotOverrunUs);
    }

    private void HealFaults()
    {
        _simCluster.Trace("faults ended");
        foreach (IFault fault in _scenario.Faults)
        {
            fault.Heal(_simCluster);
        }
    }

    private void RepairAndCheck()
    {
        foreach (IFault fault in _scenario.Faults)
        {
            fault.Repair(_simCluster);
        }

        RunFor(SettleUs);
        _violations.AddRange(new CorruptionChecker().Check(_simCluster));
    }

    private void FinishWorkloads()
    {
        _scenario.Workload.Finish(_simCluster, PoolId);
        _scenario.ReplicatedNeighbor?.Finish(_simCluster, NeighborPoolId);
        _scenario.Snapshots?.Finish(_simCluster, PoolId);
    }

    /// <summary>
    /// Returns the violations that were observed during the run. They count even if the run has ended early.
    /// </summary>
    private List<Violation> CheckInvariants()
    {
        List<IChecker> checkers =
        [
            _simCluster.Peering,
            _simCluster.Durability,
            _simCluster.Scrubs,
            _simCluster.Monitor.Commands,
            _simCluster.Monitor.Forgeries,
        ];
        if (!_scenario.IsDisaster)
        {
            checkers.Add(_simCluster.Activations);
            checkers.Add(_simCluster.Executions);
        }

        return [.. checkers.SelectMany(checker => checker.Check(_simCluster))];
    }

    private IEnumerable<IChecker> GetCheckers()
    {
        if (!_scenario.IsDisaster)
        {
            yield return new LinearizabilityChecker();
            yield return new VersionChecker();
        }

        yield return _simCluster.Fences;
        yield return _simCluster.Authorization;
        yield return _simCluster.Purges;
        if (_scenario.Snapshots is not null)
        {
            yield return _scenario.Snapshots;
        }

        if (_scenario.Workload is IChecker workload)
        {
            yield return workload;
        }

        foreach (IChecker fault in _scenario.Faults.OfType<IChecker>())
        {
            yield return fault;
        }

        yield return new SnapshotTrimChecker();
        yield return _replicas;
        yield return new ReplicaChecker();
        yield return new CorruptionChecker();
        yield return new StrayChecker();
        yield return new LogChecker(checksAcknowledged: !_scenario.IsDisaster);
        yield return _queues;
        yield return _silence;
    }

    private void CreatePools()
    {
        ClusterOptions options = _scenario.Cluster;
        Command command = SimCommands.CreatePool("sim", options.PgCount, options.PoolSize, options.PoolMinSize);
        command.PoolCreate.Kind = options.DataShards > 0 ? PoolKind.Erasure : PoolKind.Replicated;
        command.PoolCreate.DataShards = (uint)options.DataShards;
        command.PoolCreate.StripeUnitBytes = (uint)options.StripeUnitBytes;
        _simCluster.Monitor.Submit(command);

        if (_scenario.ReplicatedNeighbor is not null)
        {
            _simCluster.Monitor.Submit(SimCommands.CreatePool("neighbor", pgNum: 1, size: 3, minSize: 2));
        }
    }

    /// <summary>Runs until the cluster has been clean, with all operations answered, for a short while.</summary>
    /// <returns>False if that did not happen in time, in which case any violations have been recorded.</returns>
    private bool RunUntilStable(long untilUs)
    {
        long earliestUs = _scenario.FaultsUs + StableAfterMinUs;
        int stableChecks = 0;
        while (_simCluster.Events.NowUs < untilUs)
        {
            RunFor(StabilityCheckIntervalUs);
            stableChecks = IsCleanAndIdle() ? stableChecks + 1 : 0;
            if (stableChecks >= StableChecksRequired && _simCluster.Events.NowUs > earliestUs)
            {
                return true;
            }
        }

        if (_scenario.IsDisaster && _simCluster.GetUncleanPgs().All(IsIncomplete))
        {
            // The last complete replica is lost and only partial ones remain, so the PG correctly waits for an
            // administrator.
            return false;
        }

        ReportUncleanPgs();
        TraceWaitingOperations();
        ReportUnfinishedClients();
        return false;
    }

    private bool IsCleanAndIdle()
    {
        if (!_simCluster.IsClean)
        {
            return false;
        }

        if (_simCluster.Clients.Any(static client => client.UnfinishedTasks != 0))
        {
            return false;
        }

        bool awaitsFirstOperation = _scenario.Workload is ObjectWorkload && _simCluster.Operations.Count == 0;
        if (awaitsFirstOperation)
        {
            return false;
        }

        OsdMap map = _simCluster.Monitor.Map;
        bool isTrimming = map.Pools.Keys.Any(pool => map.GetLastTrimEpoch(pool) != Epoch.None);
        return !isTrimming;
    }

    private bool IsIncomplete(PgId pg) =>
        _simCluster.Stats.TryGetValue(pg, out PgStats? stats)
        && stats.State.Contains("incomplete", StringComparison.Ordinal);

    private void ReportUncleanPgs()
    {
        foreach (PgId pg in _simCluster.GetUncleanPgs())
        {
            string state = DescribeState(pg);
            PgMapping mapping = _simCluster.PlacementCache.Map(_simCluster.Monitor.Map, pg);
            string up = string.Join(' ', mapping.Up);
            string acting = string.Join(' ', mapping.Acting);
            string detail = $"pg {pg} did not become clean in time: {state}; up [{up}] acting [{acting}]";
            _violations.Add(new Violation("the cluster becomes clean", detail));
        }
    }

    private string DescribeState(PgId pg)
    {
        if (!_simCluster.Stats.TryGetValue(pg, out PgStats? stats))
        {
            return "never reported";
        }

        return $"{stats.State}, reported by {stats.ReportedBy}, degraded {stats.Degraded}, "
            + $"misplaced {stats.Misplaced}, unfound {stats.Unfound}, waiting {stats.WaitingOps}, "
            + $"blocked by [{string.Join(' ', stats.BlockedBy)}]";
    }

    private void TraceWaitingOperations()
    {
        foreach (PgStats waiting in _simCluster.Stats.Values.Where(static s => s.WaitingOps > 0))
        {
            _simCluster.Trace(
                $"pg {waiting.Pg} {waiting.State} on {waiting.ReportedBy}: {waiting.WaitingOps} operations are waiting"
            );
        }
    }

    private void ReportUnfinishedClients()
    {
        IEnumerable<Operation> operations = _simCluster.Operations.ByObject.SelectMany(static entry => entry.Value);
        foreach (ClientProcess client in _simCluster.Clients.Where(static c => c.UnfinishedTasks > 0))
        {
            IEnumerable<Operation> unanswered = operations.Where(o => o.Client == client.Number && !o.IsAnswered);
            string unansweredText = string.Join("; ", unanswered.Select(OperationFormatter.Format));
            string detail = string.Create(
                CultureInfo.InvariantCulture,
                $"client.{client.Number} has {client.UnfinishedTasks} unfinished tasks; "
                    + $"unanswered operations: {unansweredText}"
            );
            _violations.Add(new Violation("operations are answered", detail));
        }
    }

    private void RunFor(long durationUs) => RunUntil(_simCluster.Events.NowUs + durationUs);

    private void RunUntil(long untilUs)
    {
        _simCluster.Events.RunUntil(untilUs);
        Invariant.Require(
            _simCluster.Events.ProcessedCount < EventsMax,
            "the event limit was exceeded; the cluster is probably livelocked"
        );
    }
}
