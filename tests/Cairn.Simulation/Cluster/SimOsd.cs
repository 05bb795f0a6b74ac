using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Monitor.State.Wire;
using Cairn.Pg.Inputs;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Cluster;

/// <summary>An OSD's host. It has a disk that outlives the successive processes, and can kill or pause them.</summary>
public sealed class SimOsd : INetworkNode, IMapSubscriber
{
    private readonly SimCluster _simCluster;
    private readonly Queue<Action> _deferred = new();

    public SimOsd(SimCluster simCluster, OsdId id, string host)
    {
        _simCluster = simCluster;
        Id = id;
        Host = host;
        Disk = CreateDisk();
        WallClockOffsetMs = simCluster.Options.HasClockErrors ? PickWallClockOffsetMs(simCluster.Random) : 0;
        simCluster.Network.Attach(Address, this);
    }

    public OsdId Id { get; }

    public string Host { get; }

    public Address Address => Address.FromOsd(Id);

    /// <summary>The real address at which clients outside the simulation reach the OSD, if any.</summary>
    public string? ListenAddress { get; set; }

    public SimDisk Disk { get; private set; }

    /// <summary>The number of disks that the OSD had before its current one.</summary>
    public int DisksLost { get; private set; }

    public Guid DiskUuid => SimCommands.GetDiskUuid(Id.Value, DisksLost);

    /// <summary>The generation of the OSD's certificate.</summary>
    public uint Generation { get; set; }

    /// <summary>The running process, or null if there is none.</summary>
    public SimOsdProcess? Process { get; private set; }

    public bool IsRunning => Process is not null;

    /// <summary>The error of the host's wall clock.</summary>
    public long WallClockOffsetMs { get; set; }

    /// <summary>
    /// Whether the process is paused, as by SIGSTOP. It then does nothing and is unaware that time passes.
    /// </summary>
    public bool IsPaused { get; private set; }

    /// <summary>A number that changes whenever a process starts or is killed, and so identifies one process.</summary>
    public int ProcessNumber { get; private set; }

    /// <summary>The fullness that the disk reports. It accepts more data regardless.</summary>
    public StoreFullness Fullness { get; private set; }

    /// <summary>The size of the disk, from which its fullness follows. If it is 0, only faults set the fullness.</summary>
    public long CapacityBytes { get; set; }

    /// <summary>The data of all objects, without their holes. The end of a shard is a hole too.</summary>
    public long UsedBytes =>
        Disk.Store.Content.Values.Sum(static pg => pg.Objects.Values.Sum(static o => (long)o.IsStored.Count(true)));

    /// <summary>Picks a clock error of either up to two seconds or up to about three hours.</summary>
    public static long PickWallClockOffsetMs(SeededRandom random)
    {
        long maxOffsetMs = random.NextBool(0.5) ? 2_000 : 10_000_000;
        return random.NextInRange(-maxOffsetMs, maxOffsetMs);
    }

    public void Start()
    {
        if (IsRunning)
        {
            return;
        }

        ProcessNumber++;
        _simCluster.Trace($"{Id}: started");
        Process = new SimOsdProcess(_simCluster, this, _simCluster.Random.Fork());
        Process.Start();
    }

    /// <summary>
    /// Simulates kill -9 or a power loss, which are equivalent for a store that is crash-consistent after either.
    /// </summary>
    public void Kill()
    {
        if (!IsRunning)
        {
            return;
        }

        _simCluster.Trace($"{Id}: killed");
        Process = null;
        ProcessNumber++;
        IsPaused = false;
        _deferred.Clear();
        Disk.Crash();
        _simCluster.Network.BreakAll(Address);
    }

    /// <summary>Stops the process at once and notifies the monitor, as a clean shutdown does.</summary>
    public void Stop()
    {
        if (Process is null)
        {
            return;
        }

        string address = Process.NetworkAddress;
        Kill();
        _simCluster.Monitor.MarkDown(Id, address, DownCause.Stopped);
    }

    /// <summary>Stops the process and starts another one from the data on the disk.</summary>
    public void Restart()
    {
        Kill();
        Start();
    }

    /// <summary>Destroys the disk and all its data. The next process starts with an empty one.</summary>
    public void LoseDisk()
    {
        Kill();
        _simCluster.Trace($"{Id}: disk lost");
        DisksLost++;
        Disk = CreateDisk();
    }

    public void SetFullness(StoreFullness fullness)
    {
        if (Fullness != fullness)
        {
            _simCluster.Trace($"{Id}: fullness changed to {fullness}");
            Fullness = fullness;
            Run(() => Process!.OnFullnessChanged());
        }
    }

    /// <summary>Compares the usage of a disk of limited size with the ratios in the map.</summary>
    public void RefreshFullness(OsdMap map)
    {
        if (CapacityBytes == 0)
        {
            return;
        }

        double usedRatio = (double)UsedBytes / CapacityBytes;
        if (usedRatio >= map.FullRatio)
        {
            SetFullness(StoreFullness.Full);
            return;
        }

        SetFullness(usedRatio >= map.BackfillfullRatio ? StoreFullness.BackfillFull : StoreFullness.Normal);
    }

    public void Pause()
    {
        if (IsRunning && !IsPaused)
        {
            _simCluster.Trace($"{Id}: paused");
            IsPaused = true;
        }
    }

    public void Resume()
    {
        if (!IsPaused)
        {
            return;
        }

        _simCluster.Trace($"{Id}: resumed");
        IsPaused = false;
        while (!IsPaused && _deferred.TryDequeue(out Action? action))
        {
            action();
        }
    }

    /// <summary>
    /// Delivers an input to the process. It is dropped if no process is running, and deferred while the process is
    /// paused.
    /// </summary>
    public void Run(Action action)
    {
        if (IsPaused)
        {
            _deferred.Enqueue(action);
        }
        else if (IsRunning)
        {
            action();
        }
    }

    /// <summary>
    /// Like <see cref="Run"/>, but drops the input if the given process is no longer the current one.
    /// </summary>
    public void RunInProcess(int processNumber, Action action)
    {
        Run(() =>
        {
            if (ProcessNumber == processNumber)
            {
                action();
            }
        });
    }

    /// <param name="deliver">Runs at the monitor when the message arrives.</param>
    public void SendToMonitor(Action deliver) => _simCluster.Network.Send(Address, Address.Monitor, deliver);

    public void OnMaps(IReadOnlyList<OsdMap> maps, MapVersion? past, Epoch oldest) =>
        Run(() => Process!.OnMaps(maps, past, oldest));

    public void OnConnectionLost(Address other) { }

    /// <summary>Returns an address that identifies one process, as host, port and nonce do.</summary>
    public string GetAddress(int incarnation) =>
        ListenAddress
        ?? string.Create(CultureInfo.InvariantCulture, $"osd{Id.Value}-{ProcessNumber}-{incarnation}:6800");

    private SimDisk CreateDisk() => new(_simCluster.Events, _simCluster.Random.Fork(), _simCluster.Options.Disk);
}
