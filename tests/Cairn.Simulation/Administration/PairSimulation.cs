using System.Text;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation.Administration;

/// <summary>
/// Runs a pair of destructive commands while a client writes, and lets their operations go as far as they can. A host
/// that enters maintenance is stopped and stays down. Every acknowledged object must then be readable, which also shows
/// that the PGs are active.
/// </summary>
public sealed class PairSimulation
{
    private const int InitialObjects = 16;
    private const int LaterObjects = 4;
    private const long PollIntervalUs = 20_000;
    private const long TimeoutUs = 60_000_000;

    /// <summary>
    /// Longer than a command, a step of an operation or the stop of a host takes to have a visible effect.
    /// </summary>
    private const long QuietUs = 2_500_000;

    private readonly CommandPair _pair;
    private readonly SeededRandom _random;
    private readonly SimCluster _simCluster;
    private readonly MinSizeChecker _minSize;
    private readonly List<Violation> _violations = [];
    private readonly List<ObjectId> _acknowledged = [];
    private int _answeredCommands;

    private PairSimulation(ulong seed, CommandPair pair, EventTrace trace)
    {
        _pair = pair;
        _random = new SeededRandom(seed);
        _simCluster = new SimCluster(_random.NextULong(), pair.Cluster, trace);
        _minSize = new MinSizeChecker(_simCluster);
    }

    /// <param name="traceLines">The number of trace lines to retain.</param>
    public static SimulationResult Run(ulong seed, CommandPair pair, int traceLines = 0)
    {
        var run = new PairSimulation(seed, pair, new EventTrace(traceLines));
        SimCluster simCluster = run._simCluster;
        try
        {
            run.Run();
        }
        catch (TimeoutException e)
        {
            run._violations.Add(new Violation("the cluster makes progress", e.Message));
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            run._violations.Add(new Violation("no daemon crashes", e.ToString()));
        }

        IChecker[] checkers = [run._minSize, simCluster.Peering, simCluster.Durability];
        Violation[] violations = [.. checkers.SelectMany(checker => checker.Check(simCluster)), .. run._violations];
        return new SimulationResult(
            seed,
            [.. violations.Select(v => v with { Text = $"{v.Text} ({pair})" })],
            run._acknowledged.Count,
            simCluster.Events.ProcessedCount,
            simCluster.Events.NowUs,
            simCluster.Coverage,
            simCluster.Log
        );
    }

    private static byte[] GetContent(ObjectId id) => Encoding.ASCII.GetBytes(id.Name);

    private void Run()
    {
        ClientProcess client = Prepare();
        _simCluster.Monitor.Committed += (_, _, _) => _minSize.Observe();
        _simCluster.Monitor.RunOperations();
        client.Start(() => WriteLaterObjectsAsync(client));

        long startUs = _random.NextInRange(0, 500_000);
        _simCluster.Events.Schedule(startUs, () => Submit(_pair.First, _pair.FirstOsd));
        _simCluster.Events.Schedule(startUs + _pair.GapUs, () => Submit(_pair.Second, _pair.SecondOsd));
        RunUntil("the commands and writes are answered", () => _answeredCommands == 2 && client.UnfinishedTasks == 0);

        long answeredUs = _simCluster.Events.NowUs;
        RunUntil("the cluster settles", () => IsQuietAfter(answeredUs));

        foreach (ObjectId id in _acknowledged)
        {
            client.Start(() => VerifyAsync(client, id));
        }

        RunUntil("the final reads are answered", () => client.UnfinishedTasks == 0);

        foreach (OperationRecord operation in _simCluster.Monitor.State.Operations.Records.Values)
        {
            _simCluster.Coverage.Count("operation", $"{operation.Kind} {operation.Phase}");
        }
    }

    private bool IsQuietAfter(long startUs) =>
        _simCluster.Events.NowUs > Math.Max(startUs, _minSize.LastChangeUs) + QuietUs;

    /// <summary>
    /// Brings the cluster to the state in which the commands race, and returns the client that writes.
    /// </summary>
    private ClientProcess Prepare()
    {
        ClusterOptions options = _pair.Cluster;
        SimMonitor monitor = _simCluster.Monitor;
        RunUntil("the OSDs boot", () => _simCluster.Osds.All(o => monitor.Map.IsUp(o.Id)));
        monitor.Submit(
            SimCommands.CreatePool(DestructiveCommand.PoolName, options.PgCount, options.PoolSize, options.PoolMinSize)
        );
        RunUntil("the pool is clean", () => monitor.Map.Pools.Count > 0 && _simCluster.IsClean);

        ClientProcess client = _simCluster.AddClient();
        foreach (int index in Enumerable.Range(0, InitialObjects))
        {
            client.Start(() => WriteAsync(client, index));
        }

        RunUntil("the initial writes are answered", () => client.UnfinishedTasks == 0);
        _minSize.Add(_acknowledged);

        if (_pair.FailedOsd is not null)
        {
            FailOsd(new OsdId(_pair.FailedOsd.Value));
        }

        return client;
    }

    /// <summary>Stops an OSD, marks it out, and waits until it is down and a random time has passed.</summary>
    private void FailOsd(OsdId osd)
    {
        SimMonitor monitor = _simCluster.Monitor;
        _simCluster.Osds[osd.Value].Stop();
        monitor.Submit(SimCommands.MarkOut(osd));

        int maxWaitUs = _random.Pick([1, 4_000_000]);
        long untilUs = _simCluster.Events.NowUs + _random.NextInRange(0, maxWaitUs);
        RunUntil("the failure is known", () => !monitor.Map.IsUp(osd) && _simCluster.Events.NowUs >= untilUs);
    }

    private void Submit(DestructiveCommand destructive, int osd)
    {
        Command command = destructive.Create(new DestructiveCommand.Target(_pair.Cluster, osd, _pair.Force));
        _simCluster.Trace($"admin: '{destructive.Name}' for osd.{osd}");
        _simCluster.Monitor.SubmitChecked(command, result =>
        {
            _answeredCommands++;
            _simCluster.Trace($"admin: '{destructive.Name}' for osd.{osd}: {result.Status}: {result.Message}");

            bool isAccepted = result.Status == CommandStatus.Ok;
            _simCluster.Coverage.Count(isAccepted ? "accepted" : "refused", destructive.Name);
            if (isAccepted && command.OsdMaintenance is not null)
            {
                ScheduleStop(command.OsdMaintenance.Osds);
            }
        });
    }

    private void ScheduleStop(IEnumerable<int> osds)
    {
        long delayUs = _random.NextInRange(0, 2_000_000);
        _simCluster.Events.Schedule(delayUs, () =>
        {
            foreach (int osd in osds)
            {
                _simCluster.Osds[osd].Stop();
            }
        });
    }

    private async Task WriteLaterObjectsAsync(ClientProcess client)
    {
        for (int i = 0; i < LaterObjects; i++)
        {
            await client.DelayAsync(_random.NextInRange(0, 1_000_000));
            ObjectId written = await WriteAsync(client, InitialObjects + i);
            _minSize.Add(written);
        }
    }

    private async Task<ObjectId> WriteAsync(ClientProcess client, int index)
    {
        var id = new ObjectId(Simulation.PoolId, "", FormattableString.Invariant($"object-{index}"));
        OsdOpReply reply = await client.ApplyAsync(id, [new WriteFullOp(GetContent(id))]);
        if (reply.Status != OpStatus.Ok)
        {
            throw new InvalidOperationException($"cannot write {id}: {reply.Status}");
        }

        _acknowledged.Add(id);
        return id;
    }

    private async Task VerifyAsync(ClientProcess client, ObjectId id)
    {
        OsdOpReply reply = await client.ApplyAsync(id, [new ReadOp(0, 0)]);
        if (reply.Status != OpStatus.Ok || !reply.Results[0].Data.Span.SequenceEqual(GetContent(id)))
        {
            _violations.Add(
                new Violation("acknowledged data is readable", $"{id} is missing or has changed: {reply.Status}")
            );
        }
    }

    private void RunUntil(string goal, Func<bool> isReached)
    {
        long deadlineUs = _simCluster.Events.NowUs + TimeoutUs;
        while (!isReached())
        {
            _simCluster.Events.RunUntil(_simCluster.Events.NowUs + PollIntervalUs);
            _minSize.Observe();
            if (_simCluster.Events.NowUs > deadlineUs)
            {
                throw new TimeoutException($"timed out waiting until {goal}");
            }
        }
    }
}
