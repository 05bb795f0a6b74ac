using Cairn.Client;
using Cairn.Maps.Namespaces;
using Cairn.Objects.Operations;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Runners;
using Cairn.Simulation.Workloads;
using Cairn.Volumes;

namespace Cairn.Simulation.Volumes;

/// <summary>
/// Runs the product's volume library. Guests on several hosts use a few small volumes while administrators change them.
/// Commands race in pairs, and are killed or frozen at a random step.
/// </summary>
/// <param name="meanGapUs">The mean time between two commands.</param>
public sealed class VolumeWorkload(int hosts, long meanGapUs, bool hasSecondPool, bool hasFullDisks, bool hasServers)
    : IWorkload
{
    /// <summary>
    /// The processes that will be interrupted shortly after a change, each with the number of its changes that are left
    /// before that one.
    /// </summary>
    private readonly Dictionary<ClientProcess, int> _stepsLeft = [];

    private VolumeWorld? _world;
    private SeededRandom _random = null!;

    public IReadOnlyList<Violation> Violations => _world?.Model.Violations ?? [];

    public int Operations => _world?.Model.Operations ?? 0;

    private VolumeWorld World => _world!;

    public void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        _world = new VolumeWorld(simCluster, untilUs, hasFullDisks, hasServers);
        _random = random;
        World.LongOperations = new OperationWorld(simCluster, random.Fork(), untilUs, World.Model.Report);
        World.LongOperations.Start();
        World.Model.Changed += OnChanged;
        if (hasSecondPool)
        {
            simCluster.Monitor.Submit(SimCommands.CreatePool("second", pgNum: 1, size: 2, minSize: 1));
        }

        for (int i = 0; i < hosts; i++)
        {
            var host = new GuestHost(World, random.Fork(), i);
            World.Hosts.Add(host);
            host.Start();
        }

        StartCreate("v0");
        StartCreate("v1");
        ScheduleCommand();
    }

    public void Finish(SimCluster simCluster, long pool) =>
        StartProcess(process => new VolumeAuditor(World, _random, process).RunAsync());

    /// <summary>Counts the paths of clones that only an OSD sees.</summary>
    internal static void CountReply(SimCluster simCluster, OsdOp op, OsdOpReply reply)
    {
        if (op.Object is null || !VolumeNamespace.IsVolume(op.Object.Namespace))
        {
            return;
        }

        string? path = ClassifyReply(op, reply.Status);
        if (path is not null)
        {
            simCluster.Coverage.Count("path", path);
        }
    }

    /// <returns>
    /// The name of the path that the operation on a volume has taken, or null if it is an ordinary one.
    /// </returns>
    private static string? ClassifyReply(OsdOp op, OpStatus status)
    {
        if (status == OpStatus.Fenced)
        {
            return op.IsWrite ? "write to a volume fenced" : "read of a volume fenced";
        }

        bool isCopyUp = op.Steps is [CreateOp, ..];
        if (isCopyUp && status == OpStatus.Ok)
        {
            return "clone copies up an object";
        }

        if (isCopyUp && status == OpStatus.Exists)
        {
            return "copy-up loses a race";
        }

        if (op.Steps is [WriteFullOp] && status == OpStatus.Ok)
        {
            return "clone masks an object of its parent";
        }

        return null;
    }

    /// <summary>Starts a process that runs one task and then exits.</summary>
    private ClientProcess StartProcess(Func<ClientProcess, Task> run)
    {
        ClientProcess process = World.Cluster.AddClient();
        process.Start(async () =>
        {
            await run(process);
            process.Kill();
        });
        return process;
    }

    private void StartCreate(string name)
    {
        StartProcess(async process =>
        {
            try
            {
                VolumePool pool = await World.OpenPoolAsync(process, Simulation.PoolId);
                await pool.CreateAsync(name, VolumeAdministrator.PickSize(_random), Blocks.ObjectBytes);
            }
            catch (CairnException)
            {
                // RunCommand repeats the creation for as long as there is no volume.
            }
        });
    }

    private void ScheduleCommand()
    {
        long delayUs = _random.NextInRange(0, 2 * meanGapUs);
        World.Cluster.Events.Schedule(delayUs, RunCommand);
    }

    /// <summary>Starts a command on a random volume, and sometimes a second one that races with it.</summary>
    private void RunCommand()
    {
        if (World.IsOver)
        {
            return;
        }

        ScheduleCommand();
        VolumeHistory? target = World.PickVolume(_random);
        if (target is null)
        {
            StartCreate("v0");
            return;
        }

        StartCommand(target);
        if (_random.NextBool(0.35))
        {
            World.Cluster.Events.Schedule(PickDelayUs(), () => StartCommand(target));
        }
    }

    private void StartCommand(VolumeHistory target)
    {
        World.Model.Operations++;
        ClientProcess started = StartProcess(process =>
            new VolumeAdministrator(World, _random.Fork(), process, target).RunAsync()
        );
        if (_random.NextBool(0.4))
        {
            int stepsLimit = _random.NextBool(0.8) ? 2 : 16;
            _stepsLeft[started] = _random.NextBelow(stepsLimit);
        }
    }

    /// <summary>Returns a time of up to a second. Each order of magnitude is equally likely.</summary>
    private long PickDelayUs()
    {
        long maxUs = 1_000L << _random.NextBelow(11);
        return _random.NextInRange(0, maxUs);
    }

    private void OnChanged(ClientProcess process, VolumeHistory volume)
    {
        World.Cluster.Events.Schedule(PickDelayUs() / 8, () => World.ProvokeGuests(volume));
        if (!_stepsLeft.TryGetValue(process, out int left))
        {
            return;
        }

        _stepsLeft[process] = left - 1;
        if (left == 0)
        {
            World.Cluster.Events.Schedule(PickDelayUs() / 4, () => Interrupt(process));
        }
    }

    private void Interrupt(ClientProcess process)
    {
        if (!process.IsRunning)
        {
            return;
        }

        if (_random.NextBool(0.7))
        {
            World.Kill(process);
        }
        else
        {
            World.Freeze(process, _random);
        }
    }
}
