using Cairn.Maps.Auth;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Runners;
using Cairn.Simulation.Volumes;
using Cairn.Simulation.Workloads;
using Cairn.Volumes;
using static Cairn.Simulation.Attachments.AttachmentWorld;

namespace Cairn.Simulation.Attachments;

/// <summary>
/// Guests take one disk over from each other while it is moved, mirrored, failed over and published. Guests are killed,
/// frozen or cut off from the monitors at a random time, and commands after a random one of their steps.
/// </summary>
/// <param name="commands">The commands to draw from. A small selection makes its combinations frequent.</param>
/// <param name="guests">The number of guests that run at once.</param>
/// <param name="meanGapUs">The mean time between two commands.</param>
/// <param name="isClone">Whether the disk starts as a clone of a template, instead of empty.</param>
public sealed class AttachmentWorkload(IReadOnlyList<DiskCommand> commands, int guests, long meanGapUs, bool isClone)
    : IWorkload
{
    private const string Template = "template";
    private const long SecondUs = 1_000_000;
    private const long PreparationMaxUs = 60 * SecondUs;

    /// <summary>The template's data is written in stripes, each of which ends with a hole of one block.</summary>
    private const int BlocksPerStripe = 4;

    /// <summary>A stall outlasts a round trip, a job's handle, the pause of a move, or any handle.</summary>
    private static readonly (int Min, int Max)[] StallSeconds = [(0, 6), (7, 8), (8, 14), (35, 60)];

    private readonly long[] _initialTags = CreateInitialTags(isClone);
    private AttachmentWorld? _world;
    private SeededRandom _random = null!;

    /// <summary>The number of hosts with NBD servers. If there are any, they serve most of the guests.</summary>
    public int Servers { get; init; }

    public bool HasStrictLock { get; init; }

    public IReadOnlyList<Violation> Violations => _world?.History.Violations ?? [];

    public int Operations => _world?.Operations ?? 0;

    private AttachmentWorld World => _world!;

    /// <summary>Creates the pools, the nodes' keys and the disk. It runs the cluster until they exist.</summary>
    public void Prepare(SimCluster simCluster)
    {
        simCluster.Monitor.Submit(SimCommands.CreatePool(SecondPool, pgNum: 2, size: 2, minSize: 1));
        simCluster.Monitor.Submit(SimCommands.CreatePool(RemotePool, pgNum: 1, size: 2, minSize: 1));
        foreach (string node in Nodes)
        {
            simCluster.Monitor.Submit(SimCommands.AddVolumeHost(node));
        }

        ClientProcess process = simCluster.AddClient();
        RunAndExit(process, () => PrepareDiskAsync(process));
        while (process.IsRunning)
        {
            if (!simCluster.Events.RunNext(PreparationMaxUs))
            {
                throw new TimeoutException("the disk could not be created in a cluster without faults");
            }
        }
    }

    public void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        _world = new AttachmentWorld(simCluster, new DiskHistory(_initialTags), untilUs)
        {
            HasStrictLock = HasStrictLock,
        };
        _random = random;
        World.LongOperations = new OperationWorld(simCluster, random.Fork(), untilUs, World.Report);
        World.LongOperations.Start();
        World.Restores = new RestoreLog(World);
        World.Restores.Start();
        simCluster.Monitor.Recovered += () => World.HaveMonitorsRecovered = true;
        new AttachmentChecker(World).Start();
        for (int i = 0; i < Servers; i++)
        {
            NbdHost host = new(simCluster, $"nbd{i}");
            World.Hosts.Add(host);
            StartServer(host);
        }

        for (int i = 0; i < guests; i++)
        {
            StartGuest();
        }

        if (Servers > 0)
        {
            ClientProcess process = simCluster.AddClient();
            RunAndExit(process, new NamesakeGuests(World, random.Fork(), process).RunAsync);
        }

        ScheduleWithin(2 * meanGapUs, StartCommands);
        simCluster.Events.Schedule(untilUs - World.NowUs, StartWaitingForRunners);
    }

    public void Finish(SimCluster simCluster, long pool)
    {
        ClientProcess process = simCluster.AddClient();
        DiskAuditor auditor = new(World, process, new DiskAdministrator(World, _random, process))
        {
            FollowsAdvice = _random.NextBool(0.5),
        };
        RunAndExit(process, auditor.RunAsync);
    }

    /// <summary>This cannot be left to the audit, because the cluster is not idle while a move waits.</summary>
    private void StartWaitingForRunners()
    {
        ClientProcess process = World.Cluster.AddClient();
        DiskAuditor auditor = new(World, process, new DiskAdministrator(World, _random, process));
        World.Administrators.Add(process);
        RunAndExit(process, auditor.WaitForRunnersAsync);
    }

    /// <summary>
    /// A template has data in every second object. Its holes, in blocks that no guest writes, give a move more extents
    /// than it has in flight.
    /// </summary>
    private static long[] CreateInitialTags(bool isClone)
    {
        long[] tags = new long[Blocks.Max];
        for (int block = 0; block < tags.Length; block++)
        {
            int objectNumber = block / Blocks.PerObject;
            bool isHole = objectNumber % 2 == 0 || block % BlocksPerStripe == BlocksPerStripe - 1;
            tags[block] = isClone && !isHole ? DiskHistory.TemplateTag : 0;
        }

        return tags;
    }

    private static void RunAndExit(ClientProcess process, Func<Task> run)
    {
        process.Start(async () =>
        {
            await run();
            process.Kill();
        });
    }

    private async Task PrepareDiskAsync(ClientProcess process)
    {
        VolumePool pool = await VolumePool.OpenAsync(process.Client, FirstPool);
        await CreateDiskAsync(pool);
        if (HasStrictLock)
        {
            await pool.UpdateAsync(Disk, new VolumeSettings { HasStrictLock = true });
        }
    }

    private async Task CreateDiskAsync(VolumePool pool)
    {
        if (!isClone)
        {
            await pool.CreateAsync(Disk, InitialSize, Blocks.ObjectBytes);
            return;
        }

        await pool.CreateAsync(Template, InitialSize, Blocks.ObjectBytes);
        await using Volume template = await pool.OpenAsync(Template);
        foreach ((int number, long[] tags) in _initialTags.Chunk(BlocksPerStripe).Index())
        {
            if (tags[0] != 0)
            {
                await template.WriteAsync(number * BlocksPerStripe * Blocks.Bytes, Blocks.Encode(tags[..^1]));
            }
        }

        VolumeSnapshot snapshot = await pool.Snapshots.CreateAsync(Template, "base");
        await pool.Clones.CreateAsync(Template, snapshot.Name, Disk);
    }

    /// <summary>Starts a guest, which is replaced by another when it exits.</summary>
    private void StartGuest()
    {
        if (World.IsOver)
        {
            return;
        }

        if (Servers > 0 && _random.NextBool(0.85))
        {
            StartServedGuest();
            return;
        }

        bool isOnNode = commands.Contains(DiskCommand.Publish) && _random.NextBool(0.7);
        ClientProcess process = World.Cluster.AddClient(isOnNode ? PickNode() : ClientCaps.Administrator);
        long lifetimeUs = _random.NextInRange(SecondUs, _random.Pick([5, 15, 60]) * SecondUs);
        DiskGuest guest = new(World, _random.Fork(), process, leavesAtUs: World.NowUs + lifetimeUs);
        RunAndExit(process, guest.RunAsync);

        if (_random.NextBool(0.3))
        {
            ScheduleWithin(lifetimeUs / 2, () => Interrupt(process));
        }

        ReplaceAfterExit(process);
    }

    private void StartServedGuest()
    {
        GuestKind kind = _random.Pick([
            GuestKind.Process,
            GuestKind.Named,
            GuestKind.Unnamed,
            GuestKind.Device,
            GuestKind.Device,
        ]);
        ClientProcess process = World.Cluster.AddClient();
        long lifetimeUs = _random.NextInRange(SecondUs, _random.Pick([10, 40, 120]) * SecondUs);
        ServedGuest guest = new(World, _random.Fork(), process, kind, leavesAtUs: World.NowUs + lifetimeUs);
        RunAndExit(process, guest.RunAsync);
        ReplaceAfterExit(process);
    }

    /// <summary>
    /// Starts a server, which is often interrupted after a random step, and is killed at a random time.
    /// </summary>
    private void StartServer(NbdHost host)
    {
        host.StartServer();
        ClientProcess process = host.Server.Process;
        World.Record(process, $"server started on {host.Name}");
        if (_random.NextBool(0.5))
        {
            InterruptAfterSteps(process, steps: 1 + _random.NextBelow(10), isFirstStep: static _ => true);
        }

        if (_random.NextBool(0.2))
        {
            CongestLink(process);
        }

        ScheduleWithin(_random.Pick([3, 15, 100]) * SecondUs, () => Kill(process));
        RestartAfterKill(host);
    }

    /// <summary>If the server is killed meanwhile, its last command may arrive after those of its successor.</summary>
    private void CongestLink(ClientProcess server)
    {
        SimNetwork network = World.Cluster.Network;
        network.Delay(server.Address, Address.Monitor, _random.NextInRange(SecondUs, 4 * SecondUs));
        ScheduleWithin(20 * SecondUs, () => network.Delay(server.Address, Address.Monitor, extraUs: 0));
    }

    private void RestartAfterKill(NbdHost host)
    {
        ScheduleWithin(2 * SecondUs, () =>
        {
            if (host.Server.Process.IsRunning)
            {
                RestartAfterKill(host);
                return;
            }

            host.Server.BreakConnections();
            StartServer(host);
        });
    }

    /// <summary>Starts another guest once this one has exited, or sometimes while it is only frozen.</summary>
    private void ReplaceAfterExit(ClientProcess guest)
    {
        ScheduleWithin(4 * SecondUs, () =>
        {
            bool isPresumedDead = guest.IsFrozen && _random.NextBool(0.05);
            if (!guest.IsRunning || isPresumedDead)
            {
                StartGuest();
            }
            else
            {
                ReplaceAfterExit(guest);
            }
        });
    }

    /// <summary>Usually picks the node to which the disk is published.</summary>
    private string PickNode()
    {
        var publications = World.Cluster.Monitor.Map.Namespaces.Values.SelectMany(static state => state.Publications);
        string? published = publications.FirstOrDefault()?.Entity;
        return published is not null && _random.NextBool(0.8) ? published : _random.Pick(Nodes);
    }

    /// <summary>Starts a command, and sometimes a second one that races with it.</summary>
    private void StartCommands()
    {
        if (World.IsOver)
        {
            return;
        }

        StartCommand();
        if (_random.NextBool(0.35))
        {
            ScheduleWithin(2 * SecondUs, StartCommand);
        }

        ScheduleWithin(2 * meanGapUs, StartCommands);
    }

    private void StartCommand()
    {
        if (World.IsOver)
        {
            return;
        }

        ClientProcess process = World.Cluster.AddClient();
        if (_random.NextBool(0.3))
        {
            int stepsMax = _random.Pick([3, 12, 30]);
            InterruptAfterSteps(process, steps: 1 + _random.NextBelow(stepsMax), isFirstStep: static _ => true);
        }
        else if (_random.NextBool(0.3))
        {
            InterruptAfterSteps(process, steps: 1 + _random.NextBelow(8), isFirstStep: BeginsSwitch);
        }

        DiskAdministrator administrator = new(World, _random.Fork(), process);
        DiskCommand command = _random.Pick(commands);
        World.Administrators.Add(process);
        RunAndExit(process, () => administrator.RunAsync(command));
    }

    /// <summary>
    /// Whether a command begins the few steps in which the disk switches to another copy: it pauses the source of a
    /// move, or completes the transfer to a mirror. A step that is drawn from a whole command is rarely among them.
    /// </summary>
    private static bool BeginsSwitch(VolumeCommand? command) =>
        command?.MovePace is { Paused: true } || command?.FinishJob is not null;

    /// <summary>Interrupts a process just after the monitors have answered this many of its commands.</summary>
    /// <param name="isFirstStep">Selects the command with which the count starts.</param>
    private void InterruptAfterSteps(ClientProcess process, int steps, Func<VolumeCommand?, bool> isFirstStep)
    {
        bool isCounting = false;
        process.HoldResult = command =>
        {
            isCounting = isCounting || isFirstStep(command.Volume);
            bool isHeartbeat = command.Volume?.Heartbeat is not null || command.Operation?.Heartbeat is not null;
            if (!isCounting || isHeartbeat)
            {
                return Task.CompletedTask;
            }

            steps--;
            if (steps != 0)
            {
                return Task.CompletedTask;
            }

            // The interruption comes either before the process sees the result, or during the I/O that follows.
            const long HoldUs = 20_000;
            ScheduleWithin(2 * HoldUs, () => Interrupt(process));
            return process.DelayAsync(HoldUs);
        };
    }

    private void Interrupt(ClientProcess process)
    {
        if (!process.IsRunning || World.IsOver)
        {
            return;
        }

        if (_random.NextBool(0.3))
        {
            Kill(process);
            return;
        }

        (int minSeconds, int maxSeconds) = _random.Pick(StallSeconds);
        long drawnUs = _random.NextInRange(minSeconds * SecondUs, maxSeconds * SecondUs);
        long lengthUs = Math.Min(drawnUs, World.UntilUs - World.NowUs);
        if (_random.NextBool(0.5))
        {
            Freeze(process, lengthUs);
        }
        else
        {
            DelayCommands(process, lengthUs);
        }
    }

    private void Kill(ClientProcess process)
    {
        if (process.IsRunning && !World.IsOver)
        {
            World.Record(process, "killed");
            process.Kill();
        }
    }

    /// <summary>The process keeps running, but its next command may arrive after its handles have expired.</summary>
    private void DelayCommands(ClientProcess process, long lengthUs)
    {
        SimNetwork network = World.Cluster.Network;
        World.Record(process, "cannot reach the monitors");
        network.Block(process.Address, Address.Monitor);
        World.Cluster.Events.Schedule(lengthUs, () => network.Unblock(process.Address, Address.Monitor));
    }

    private void Freeze(ClientProcess process, long lengthUs)
    {
        World.Record(process, "frozen");
        process.Freeze();
        World.Cluster.Events.Schedule(lengthUs, () =>
        {
            World.Record(process, "thawed");
            process.Thaw();
        });
    }

    private void ScheduleWithin(long delayMaxUs, Action action) =>
        World.Cluster.Events.Schedule(_random.NextInRange(0, delayMaxUs), action);
}
