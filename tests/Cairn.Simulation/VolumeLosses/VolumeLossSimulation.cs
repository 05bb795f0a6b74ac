using Cairn.Maps.Commands;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Faults;
using Cairn.Simulation.History;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Runners;

namespace Cairn.Simulation.VolumeLosses;

/// <summary>
/// Runs one history in which the product's volume library is used across several permanent losses of data.
/// <see cref="ContentModel"/> judges every block that is read or copied.
/// </summary>
public sealed class VolumeLossSimulation
{
    private const long SecondUs = 1_000_000;

    /// <summary>The time within which losses begin. Each takes about ten seconds.</summary>
    private const long LossesUs = 25 * SecondUs;

    private const long TimeoutUs = 400 * SecondUs;
    private const long MeanLossGapUs = 2 * SecondUs;
    private const long ReviewMaxUs = 3 * SecondUs;
    private const long CutOffOverrunMaxUs = 2 * SecondUs;

    private readonly VolumeLossScenario _scenario;
    private readonly SeededRandom _random;
    private readonly SimCluster _simCluster;
    private readonly PermanentLossFault _fault = new(MeanLossGapUs);
    private readonly List<VolumeFamily> _families = [];

    /// <summary>The links of the processes that cannot reach the OSDs until the loss has been acknowledged.</summary>
    private readonly List<DirectedLink> _cutLinks = [];

    private VolumeLossSimulation(ulong seed, EventTrace trace)
    {
        _scenario = VolumeLossScenario.FromSeed(seed);
        _random = new SeededRandom(seed);
        _simCluster = new SimCluster(_random.NextULong(), _scenario.Cluster, trace);
    }

    /// <summary>The kinds of coverage counts that describe these histories.</summary>
    public static IReadOnlyList<string> CoverageKinds { get; } = ["done", "failed", "loss"];

    private long NowUs => _simCluster.Events.NowUs;

    /// <param name="traceLines">The number of trace lines to retain.</param>
    public static SimulationResult Run(ulong seed, int traceLines = 0)
    {
        var run = new VolumeLossSimulation(seed, new EventTrace(traceLines));
        SimCluster simCluster = run._simCluster;
        List<Violation> violations = [];
        try
        {
            run.Run();
        }
        catch (ViolationException e)
        {
            violations.Add(e.Violation);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            violations.Add(new Violation("no daemon crashes", e.ToString()));
        }

        return new SimulationResult(
            seed,
            [.. simCluster.Peering.Check(simCluster), .. simCluster.Durability.Check(simCluster), .. violations],
            run._families.Sum(static family => family.Operations),
            simCluster.Events.ProcessedCount,
            simCluster.Events.NowUs,
            simCluster.Coverage,
            simCluster.Log
        );
    }

    private void Run()
    {
        RunUntil("the OSDs boot", () => _simCluster.Osds.All(osd => _simCluster.Monitor.Map.IsUp(osd.Id)));
        foreach (Command create in _scenario.Pools)
        {
            _simCluster.Monitor.Submit(create);
        }

        RunUntil("the pools are clean", () => _simCluster.Monitor.Map.Pools.Count > 0 && _simCluster.IsClean);
        StartWorkers();
        StartFamilies();
        _simCluster.Events.RunUntil(NowUs + (2 * SecondUs));
        StartLosses();
        RunUntil("every step ends", () => _families.TrueForAll(static f => f.Administrator.UnfinishedTasks == 0));
    }

    /// <summary>Lets the cluster continue interrupted operations. The time for the faults of workers is already over.</summary>
    private void StartWorkers()
    {
        OperationWorld operations = new(_simCluster, _random.Fork(), untilUs: 0, static (property, text) =>
            throw new ViolationException(property, text)
        );
        operations.Workers.Start();
    }

    private void StartFamilies()
    {
        CatalogObserver observer = new(_simCluster, _fault);
        for (int number = 0; number < _scenario.Families; number++)
        {
            VolumeFamily family = new(_simCluster, _random.Fork(), observer, number);
            _families.Add(family);
            family.Administrator.Start(() => new FamilyWorkload(family).RunAsync(() => _fault.IsFinished));
        }
    }

    private void StartLosses()
    {
        _fault.Review = administrator =>
            administrator.DelayAsync(_random.Pick([0, _random.NextInRange(0, ReviewMaxUs)]));
        _fault.Accepted += _ => CutOffSomeProcess();
        _fault.Acknowledged += ReconnectSoon;
        _fault.Start(_simCluster, _random.Fork(), NowUs + LossesUs);
    }

    /// <summary>Sometimes keeps a process from the OSDs, so that its blocked I/O outlasts the acknowledgment.</summary>
    private void CutOffSomeProcess()
    {
        if (_random.NextBool(0.5))
        {
            return;
        }

        VolumeFamily family = _random.Pick(_families);
        ClientProcess process = _random.Pick([family.Administrator, family.Writer]);
        _simCluster.Trace($"client.{process.Number}: cut off from the OSDs");
        _cutLinks.AddRange(_simCluster.Osds.Select(osd => new DirectedLink(process.Address, osd.Address)));
        _simCluster.Network.Block(_cutLinks);
    }

    private void ReconnectSoon()
    {
        DirectedLink[] links = [.. _cutLinks.Distinct()];
        _cutLinks.Clear();
        _simCluster.Events.Schedule(_random.NextInRange(0, CutOffOverrunMaxUs), () =>
            _simCluster.Network.Unblock(links)
        );
    }

    private void RunUntil(string goal, Func<bool> isReached)
    {
        long deadlineUs = NowUs + TimeoutUs;
        while (!isReached())
        {
            if (NowUs > deadlineUs)
            {
                IEnumerable<VolumeFamily> busy = _families.Where(static f => f.Administrator.UnfinishedTasks > 0);
                string steps = string.Join("; ", busy.Select(static family => family.LastOperation));
                throw new ViolationException(goal, $"timed out in {steps}");
            }

            _simCluster.Events.RunUntil(NowUs + (SecondUs / 10));
        }
    }
}
