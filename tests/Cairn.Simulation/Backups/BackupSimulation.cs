using Cairn.Backups;
using Cairn.Common;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Faults;
using Cairn.Simulation.History;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.VolumeLosses;
using Cairn.Simulation.Volumes;
using Cairn.Volumes;

namespace Cairn.Simulation.Backups;

/// <summary>
/// Runs one history in which the product backs volumes up to a <see cref="HostileTarget"/>. In each round, the guests
/// change their volumes, one or two commands run, and <see cref="BackupChecker"/> reads the target.
/// </summary>
public sealed class BackupSimulation
{
    private const long SecondUs = 1_000_000;
    private const long TimeoutUs = 400 * SecondUs;
    private const long PauseMaxUs = 6 * SecondUs;
    private const long RivalDelayMaxUs = 200_000;
    private const long ClusterFaultsUs = 40 * SecondUs;
    private const long MeanClusterFaultGapUs = 8 * SecondUs;
    private const int FatalRequestMax = 50;

    private readonly SeededRandom _random;
    private readonly SimCluster _simCluster;
    private readonly BackupWorld _world;
    private readonly BackupChecker _checker;

    /// <summary>The names of the snapshots that a user has taken of all volumes.</summary>
    private readonly List<string> _userSnapshots = [];

    /// <summary>The processes that have run commands and are still alive.</summary>
    private readonly List<Host> _hosts = [];

    /// <summary>The process of the guests and the checkers, which is never killed.</summary>
    private Host _owner = null!;

    private int _commands;

    private BackupSimulation(ulong seed, EventTrace trace)
    {
        _random = new SeededRandom(seed);
        BackupScenario scenario = BackupScenario.Create(_random.Fork());
        _simCluster = new SimCluster(_random.NextULong(), scenario.Cluster, trace);
        _world = new BackupWorld(_simCluster, _random.Fork(), scenario);
        _checker = new BackupChecker(_world);
    }

    private enum Activity
    {
        Backup,
        Check,
        Removal,
        Restore,
        Verification,
        Adoption,
    }

    /// <summary>The kinds of coverage counts that describe these histories.</summary>
    public static IReadOnlyList<string> CoverageKinds { get; } =
    ["checked", "done", "failed", "killed", "race", "target"];

    private BackupScenario Scenario => _world.Scenario;

    private long NowUs => _simCluster.Events.NowUs;

    /// <param name="traceLines">The number of trace lines to retain.</param>
    public static SimulationResult Run(ulong seed, int traceLines = 0)
    {
        BackupSimulation run = new(seed, new EventTrace(traceLines));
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
            violations.Add(new Violation("no process crashes", e.ToString()));
        }

        return new SimulationResult(
            seed,
            violations,
            run._commands,
            simCluster.Events.ProcessedCount,
            simCluster.Events.NowUs,
            simCluster.Coverage,
            simCluster.Log
        );
    }

    private void Run()
    {
        StartCluster();
        _owner = AddHost();
        RunAsOwner(CreateVolumesAsync);
        while (_world.Round < Scenario.Rounds)
        {
            _world.Round++;
            _simCluster.Events.RunUntil(NowUs + _random.NextInRange(0, PauseMaxUs));
            RunAsOwner(ChangeVolumesAsync);
            RunRound();
        }

        _simCluster.Trace("the faults of the target have ended");
        _world.Round++;
        BackupAuditor auditor = new(_world, _checker, () => CreateCommand(_owner, fatalRequest: 0));
        RunAsOwner(auditor.RunAsync);
    }

    private void StartCluster()
    {
        RunUntil("the OSDs boot", () => _simCluster.Osds.All(osd => _simCluster.Monitor.Map.IsUp(osd.Id)));
        int size = Scenario.Cluster.OsdCount;
        _simCluster.Monitor.Submit(SimCommands.CreatePool(BackupWorld.Pool, pgNum: 1, size, minSize: (size / 2) + 1));
        RunUntil("the pool is clean", () => _simCluster.Monitor.Map.Pools.Count > 0 && _simCluster.IsClean);
        if (Scenario.HasClusterFaults)
        {
            new ConnectionResetFault(MeanClusterFaultGapUs).Start(_simCluster, _random.Fork(), NowUs + ClusterFaultsUs);
            new OsdKillFault(MeanClusterFaultGapUs, downtimeMaxUs: 5 * SecondUs, allShare: 0.1).Start(
                _simCluster,
                _random.Fork(),
                NowUs + ClusterFaultsUs
            );
        }
    }

    private async Task CreateVolumesAsync()
    {
        for (int number = 0; number < Scenario.Volumes; number++)
        {
            long sizeBlocks = 1 + Math.Max(BackupGuest.PickBlock(_random), BackupGuest.PickBlock(_random));
            VolumeInfo info = await _owner.Pool.CreateAsync(
                $"v{number}",
                sizeBlocks * Blocks.Bytes,
                Blocks.ObjectBytes
            );
            BackupGuest guest = new(_simCluster, _random.Fork(), _owner.Pool, info);
            _world.Guests.Add(guest);
            await guest.ChangeAsync();
        }
    }

    private async Task ChangeVolumesAsync()
    {
        foreach (BackupGuest guest in _random.PickSome(_world.Guests, 0.08))
        {
            await guest.ResizeAsync();
        }

        await WriteAsync();
        if (_random.NextBool(0.1))
        {
            string digits = _world.CreateDigits(BackupModel.KeyDigits);
            _world.Model.AddInstant(digits, policy: "", _world.Round);
            _userSnapshots.Add($"user-{digits}");
            await VolumeSnapshots.CreateGroupAsync(
                [.. _world.Guests.Select(guest => (_owner.Pool, (VolumeReference)guest.Info))],
                _userSnapshots[^1]
            );
        }
    }

    private async Task WriteAsync()
    {
        foreach (BackupGuest guest in _random.PickSome(_world.Guests, 0.5))
        {
            await guest.ChangeAsync();
        }
    }

    private void RunRound()
    {
        List<Activity> activities = PickActivities();
        bool hasRacingWriters = activities.Count(static activity => activity == Activity.Backup) > 1;
        while (_hosts.Count < activities.Count)
        {
            _hosts.Add(AddHost());
        }

        _world.Expired.Clear();
        _world.Target.StartFaults();
        List<BackupCommand> commands = [];
        foreach ((Host host, Activity activity) in _hosts.Zip(activities))
        {
            int fatalRequest = _random.NextBool(Scenario.KillShare) ? 1 + _random.NextBelow(FatalRequestMax) : 0;
            BackupCommand command = CreateCommand(host, fatalRequest);
            commands.Add(command);
            host.Process.Start(() => RunCommandAsync(host, command, activity, hasRacingWriters));
        }

        RunUntil("every command ends", () =>
            _hosts.Append(_owner).All(static host => host.Process.UnfinishedTasks == 0)
        );
        _world.Target.EndFaults();
        _simCluster.Coverage.Count("killed", "process", _hosts.RemoveAll(static host => !host.Process.IsRunning));

        // The successor of an expired backup may have been removed by the other command.
        _checker.RequireNoManualExpiry();
        if (!hasRacingWriters && !activities.Contains(Activity.Removal))
        {
            RunAsOwner(_checker.RequireNewestRetainedAsync);
        }

        RunAsOwner(_checker.CheckWrittenFilesAsync);
        if (_random.NextBool(0.2))
        {
            RunAsOwner(_checker.CheckStoredFilesAsync);
        }
    }

    private List<Activity> PickActivities()
    {
        // The guide permits an adoption only while no backup is running.
        if (_random.NextBool(0.05))
        {
            return [Activity.Adoption];
        }

        Activity[] others =
        [
            Activity.Check,
            Activity.Check,
            Activity.Check,
            Activity.Removal,
            Activity.Restore,
            Activity.Verification,
        ];
        Activity first = _random.NextBool(0.7) ? Activity.Backup : _random.Pick(others);
        if (_random.NextBool(0.6))
        {
            return [first];
        }

        Activity second = Scenario.HasRacingWriters && _random.NextBool(0.6) ? Activity.Backup : _random.Pick(others);
        _world.Count("race", $"{first} and {second}");
        return [first, second];
    }

    private async Task RunCommandAsync(Host host, BackupCommand command, Activity activity, bool hasRacingWriters)
    {
        await host.Process.DelayAsync(_random.NextInRange(0, RivalDelayMaxUs));
        _simCluster.Trace($"client.{host.Process.Number}: starts {activity}");
        try
        {
            await StartActivity(command, activity, hasRacingWriters);
        }
        catch (Exception e) when (e is BackupException || (e is VolumeException && hasRacingWriters))
        {
            // A racing writer can also remove the snapshot of a backup.
            _simCluster.Trace($"client.{host.Process.Number}: {activity} has failed: {e.Message}");
            _world.Count("failed", $"{activity}: {(e as IHasErrorCode)?.Code}");
        }
    }

    private Task StartActivity(BackupCommand command, Activity activity, bool hasRacingWriters) =>
        activity switch
        {
            Activity.Backup => command.BackUpAsync(PickRequest(hasRacingWriters)),
            Activity.Check => command.CheckAsync(
                BackupModel.GetChain(_random.Pick(_world.Guests)),
                isScrub: _random.NextBool(0.5)
            ),
            Activity.Removal => command.RemoveSomeAsync(),
            Activity.Restore => command.RestoreSomeAsync(),
            Activity.Verification => command.VerifyAsync(),
            _ => command.AdoptAsync(),
        };

    private BackupRequest PickRequest(bool hasRacingWriters)
    {
        List<BackupGuest> members = _random.NextBool(0.5) ? _world.Guests : [_random.Pick(_world.Guests)];
        BackupRequest request = new(members, BackupWorld.Policy);

        // The guests write during the backup, unless the model must still learn the content of a rival's snapshot.
        if (!hasRacingWriters && _random.NextBool(0.3))
        {
            request = request with { OnSnapshot = () => _owner.Process.Start(WriteAsync) };
        }

        if (_random.NextBool(0.65))
        {
            return request;
        }

        bool usesExistingSnapshot = _userSnapshots.Count > 0 && _random.NextBool(0.5);
        return request with
        {
            Policy = "",
            IsFull = _random.NextBool(0.25),
            ExistingSnapshot = usesExistingSnapshot ? _random.Pick(_userSnapshots) : "",
        };
    }

    private BackupCommand CreateCommand(Host host, int fatalRequest)
    {
        _commands++;
        TargetConnection connection = new(_simCluster, _random.Fork(), _world.Target, host.Process)
        {
            FatalRequest = fatalRequest,
        };
        return new BackupCommand(_world, host.Pool, connection);
    }

    private Host AddHost()
    {
        ClientProcess process = _simCluster.AddClient();
        VolumePool? pool = null;
        process.Start(async () => pool = await VolumePool.OpenAsync(process.Client, BackupWorld.Pool));
        RunUntil("a client connects", () => process.UnfinishedTasks == 0);
        return new Host(process, pool!);
    }

    private void RunAsOwner(Func<Task> work)
    {
        _owner.Process.Start(work);
        RunUntil($"{work.Method.Name} ends", () => _owner.Process.UnfinishedTasks == 0);
    }

    private void RunUntil(string goal, Func<bool> isReached)
    {
        long deadlineUs = NowUs + TimeoutUs;
        while (!isReached())
        {
            if (NowUs > deadlineUs)
            {
                throw new ViolationException(goal, $"timed out in round {_world.Round}");
            }

            _simCluster.Events.RunUntil(NowUs + (SecondUs / 20));
        }
    }

    private sealed record Host(ClientProcess Process, VolumePool Pool);
}
