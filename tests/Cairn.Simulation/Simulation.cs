using System.Globalization;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Pg;
using Cairn.Pg.Info;
using Cairn.Simulation.Administration;
using Cairn.Simulation.Buckets;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Faults;
using Cairn.Simulation.History;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Volumes;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation;

/// <summary>
/// Runs one simulated cluster through one scenario and checks the result. The same seed gives the same run.
/// </summary>
public sealed class Simulation
{
    /// <summary>The main pool of a simulation.</summary>
    public const long PoolId = 1;

    private const long NeighborPoolId = 2;

    /// <summary>Far more than the busiest seeds need. Exceeding it indicates a livelock.</summary>
    private const long EventsMax = 20_000_000;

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

    public static SimulationResult Run(ulong seed, ScenarioOverrides limits, int traceLines = 0) =>
        limits.Pairs
            ? PairSimulation.Run(seed, CommandPair.FromSeed(seed), traceLines)
            : Run(seed, Scenario.FromSeed(seed, limits), traceLines);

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

        // These come first, because they usually show the cause of the other violations.
        simulation._violations.InsertRange(0, simulation.CheckInvariants());

        var volumes = scenario.Workload as VolumeWorkload;
        simulation._violations.InsertRange(0, volumes?.Violations ?? []);
        SimCluster simCluster = simulation._simCluster;
        return new SimulationResult(
            seed,
            simulation._violations,
            volumes?.Operations
                ?? (scenario.Workload as LeaseWorkload)?.Operations
                ?? (scenario.Workload as BucketWorkload)?.Operations
                ?? simCluster.Operations.Count,
            simCluster.Events.ProcessedCount,
            simCluster.Events.NowUs,
            simCluster.Coverage,
            trace
        );
    }

    private void Run()
    {
        _simCluster.Events.Schedule(1_000_000, CreatePool);
        _queues.Start(_simCluster);
        _replicas.Start(_simCluster);
        _silence.Start(_simCluster);
        RunUntil(4_000_000);
        long faultsEnd = _simCluster.Events.NowUs + _scenario.FaultsUs;
        _scenario.Workload.Start(_simCluster, _random.Fork(), PoolId, faultsEnd + 5_000_000);
        _scenario.ReplicatedNeighbor?.Start(_simCluster, _random.Fork(), NeighborPoolId, faultsEnd + 5_000_000);
        foreach (IFault fault in _scenario.Faults)
        {
            fault.Start(_simCluster, _random.Fork(), faultsEnd);
        }

        _scenario.Snapshots?.Start(_simCluster, _random.Fork(), PoolId, faultsEnd + 2_000_000);
        RunUntil(faultsEnd);
        _simCluster.Trace("faults ended");
        foreach (IFault fault in _scenario.Faults)
        {
            fault.Heal(_simCluster);
        }

        if (!RunUntilStable(faultsEnd + _scenario.CleanWithinUs))
        {
            return;
        }

        foreach (IFault fault in _scenario.Faults)
        {
            fault.Repair(_simCluster);
        }

        // Check before the final reads, which would fix anything that a repair has missed.
        RunUntil(_simCluster.Events.NowUs + 5_000_000);
        _violations.AddRange(new CorruptionChecker().Check(_simCluster));
        _scenario.Workload.Finish(_simCluster, PoolId);
        _scenario.ReplicatedNeighbor?.Finish(_simCluster, NeighborPoolId);
        _scenario.Snapshots?.Finish(_simCluster, PoolId);
        if (!RunUntilStable(_simCluster.Events.NowUs + _scenario.CleanWithinUs))
        {
            return;
        }

        // Allow time to share PG histories, trim logs and remove strays.
        RunUntil(_simCluster.Events.NowUs + 5_000_000);
        foreach (IChecker checker in GetCheckers())
        {
            _violations.AddRange(checker.Check(_simCluster));
        }
    }

    /// <summary>
    /// Returns the violations that were observed during the run. They count even if the run has ended early.
    /// </summary>
    private List<Violation> CheckInvariants()
    {
        List<IChecker> checkers = [_simCluster.Peering, _simCluster.Durability, _simCluster.Scrubs];
        if (!_scenario.IsDisaster)
        {
            checkers.Add(_simCluster.Activations);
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
        yield return _simCluster.Takeovers;
        if (_scenario.Snapshots is { } snapshots)
        {
            yield return snapshots;
        }

        if (_scenario.Workload is IChecker workload)
        {
            yield return workload;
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

    private void CreatePool()
    {
        ClusterOptions options = _scenario.Cluster;
        Command command = SimCommands.CreatePool("sim", options.PgCount, options.PoolSize, options.PoolMinSize);
        (command.PoolCreate.Kind, command.PoolCreate.DataShards, command.PoolCreate.StripeUnitBytes) = (
            options.DataShards > 0 ? PoolKind.Erasure : PoolKind.Replicated,
            (uint)options.DataShards,
            (uint)options.StripeUnitBytes
        );
        _simCluster.Monitor.Submit(command);
        if (_scenario.ReplicatedNeighbor is not null)
        {
            _simCluster.Monitor.Submit(SimCommands.CreatePool("neighbor", pgNum: 1, size: 3, minSize: 2));
        }
    }

    // The cluster is stable when it has been clean, with all operations answered, for a short while.
    private bool RunUntilStable(long untilUs)
    {
        int stableChecks = 0;
        while (_simCluster.Events.NowUs < untilUs)
        {
            RunUntil(_simCluster.Events.NowUs + 500_000);
            bool isStable =
                _simCluster.IsClean
                && _simCluster.Clients.All(static c => c.UnfinishedTasks == 0)
                && (_simCluster.Operations.Count > 0 || _scenario.Workload is not ObjectWorkload)
                && _simCluster.Monitor.Map.Pools.Keys.All(p =>
                    _simCluster.Monitor.Map.GetLastTrimEpoch(p) == Epoch.None
                );
            stableChecks = isStable ? stableChecks + 1 : 0;
            if (stableChecks >= 4 && _simCluster.Events.NowUs > _scenario.FaultsUs + 10_000_000)
            {
                return true;
            }
        }

        if (
            _scenario.IsDisaster
            && _simCluster
                .GetUncleanPgs()
                .All(pg =>
                    _simCluster.Stats.TryGetValue(pg, out var stats)
                    && stats.State.Contains("incomplete", StringComparison.Ordinal)
                )
        )
        {
            // The last complete replica is lost and only partial ones remain, so the PG correctly waits for an
            // administrator.
            return false;
        }

        foreach (PgId pg in _simCluster.GetUncleanPgs())
        {
            string state = _simCluster.Stats.TryGetValue(pg, out var stats)
                ? $"{stats.State}, reported by {stats.ReportedBy}, degraded {stats.Degraded}, misplaced {stats.Misplaced}, "
                    + $"unfound {stats.Unfound}, waiting {stats.WaitingOps}, blocked by [{string.Join(' ', stats.BlockedBy)}]"
                : "never reported";
            PgMapping mapping = _simCluster.PlacementCache.Map(_simCluster.Monitor.Map, pg);
            _violations.Add(
                new Violation(
                    "the cluster becomes clean",
                    $"pg {pg} did not become clean in time: {state}; "
                        + $"up [{string.Join(' ', mapping.Up)}] acting [{string.Join(' ', mapping.Acting)}]"
                )
            );
        }

        foreach (PgStats waiting in _simCluster.Stats.Values.Where(static s => s.WaitingOps > 0))
        {
            _simCluster.Trace(
                $"pg {waiting.Pg} {waiting.State} on {waiting.ReportedBy}: {waiting.WaitingOps} operations are waiting"
            );
        }

        foreach (ClientProcess client in _simCluster.Clients.Where(static c => c.UnfinishedTasks > 0))
        {
            IEnumerable<Operation> unanswered = _simCluster
                .Operations.ByObject.SelectMany(static o => o.Value)
                .Where(o => o.Client == client.Number && !o.IsAnswered);
            _violations.Add(
                new Violation(
                    "operations are answered",
                    string.Create(
                        CultureInfo.InvariantCulture,
                        $"client.{client.Number} has {client.UnfinishedTasks} unfinished tasks; unanswered operations: "
                            + $"{string.Join("; ", unanswered.Select(OperationFormatter.Format))}"
                    )
                )
            );
        }

        return false;
    }

    private void RunUntil(long untilUs)
    {
        _simCluster.Events.RunUntil(untilUs);
        Invariant.Require(
            _simCluster.Events.ProcessedCount < EventsMax,
            "the event limit was exceeded; the cluster is probably livelocked"
        );
    }
}
