using Cairn.Client;
using Cairn.Maps.Namespaces;
using Cairn.Objects.Operations;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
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
    /// The processes that will be interrupted, with the number of commands that each completes before.
    /// </summary>
    private readonly Dictionary<ClientProcess, int> _stepsLeft = [];

    private VolumeWorld? _world;
    private SeededRandom _random = null!;

    public IReadOnlyList<Violation> Violations => _world?.Model.Violations ?? [];

    public int Operations => _world?.Model.Operations ?? 0;

    private VolumeWorld World => _world!;

    public void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        (_world, _random) = (new VolumeWorld(simCluster, untilUs, hasFullDisks, hasServers), random);
        World.Model.Changed += OnChanged;
        if (hasSecondPool)
        {
            simCluster.Monitor.Submit(SimCommands.CreatePool("second", pgNum: 1, size: 2, minSize: 1));
        }

        for (int i = 0; i < hosts; i++)
        {
            World.Hosts.Add(new GuestHost(World, random.Fork(), i));
            World.Hosts[i].Start();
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
        string? path =
            op.Object is null || !VolumeNamespace.IsVolume(op.Object.Namespace)
                ? null
                : (op.Steps, reply.Status) switch
                {
                    ([CreateOp, ..], OpStatus.Ok) => "clone copies up an object",
                    ([CreateOp, ..], OpStatus.Exists) => "copy-up loses a race",
                    ([WriteFullOp], OpStatus.Ok) => "clone masks an object of its parent",
                    (_, OpStatus.Fenced) => op.IsWrite ? "write to a volume fenced" : "read of a volume fenced",
                    _ => null,
                };
        if (path is not null)
        {
            simCluster.Coverage.Count("path", path);
        }
    }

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

    private void StartCreate(string name) =>
        StartProcess(async process =>
        {
            try
            {
                VolumePool pool = await World.OpenPoolAsync(process, Simulation.PoolId);
                await pool.CreateAsync(name, VolumeAdministrator.PickSize(_random), Blocks.ObjectBytes);
            }
            catch (CairnException)
            {
                // It is repeated for as long as there is no volume.
            }
        });

    private void ScheduleCommand() => World.Cluster.Events.Schedule(_random.NextInRange(0, 2 * meanGapUs), () =>
        {
            if (World.IsOver)
            {
                return;
            }

            ScheduleCommand();
            if (World.PickVolume(_random) is not { } target)
            {
                StartCreate("v0");
                return;
            }

            StartCommand(target);
            if (_random.NextBool(0.35))
            {
                World.Cluster.Events.Schedule(PickDelayUs(), () => StartCommand(target));
            }
        });

    private void StartCommand(VolumeHistory target)
    {
        World.Model.Operations++;
        ClientProcess started = StartProcess(process =>
            new VolumeAdministrator(World, _random.Fork(), process, target).RunAsync()
        );
        if (_random.NextBool(0.4))
        {
            _stepsLeft[started] = _random.NextBelow(_random.NextBool(0.8) ? 2 : 16);
        }
    }

    /// <summary>Returns a time of up to a second. Each order of magnitude is equally likely.</summary>
    private long PickDelayUs() => _random.NextInRange(0, 1_000L << _random.NextBelow(11));

    private void OnChanged(ClientProcess process, VolumeHistory volume)
    {
        World.Cluster.Events.Schedule(PickDelayUs() / 8, () => World.Hosts.ForEach(h => h.Provoke(volume)));
        if (_stepsLeft.TryGetValue(process, out int left) && (_stepsLeft[process] = left - 1) == -1)
        {
            World.Cluster.Events.Schedule(PickDelayUs() / 4, () =>
            {
                if (process.IsRunning && _random.NextBool(0.7))
                {
                    World.Kill(process);
                }
                else if (process.IsRunning)
                {
                    World.Freeze(process, _random);
                }
            });
        }
    }
}
