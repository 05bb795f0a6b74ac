using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Objects.Operations;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;
using Cairn.Simulation.Network;
using Google.Protobuf;

namespace Cairn.Volumes.Tests;

/// <summary>
/// A process on its own host, with its view of the pool. Freezing or killing it holds back its timers and messages.
/// </summary>
internal sealed record VolumeProcess(ClientProcess Process, VolumePool Pool);

/// <summary>
/// The real volume library, PGs and monitor state on the simulator, with the pool "data" and no faults other than those
/// of the test. All waiting is in simulated time. A test must stay on the simulator's thread (see
/// <see cref="Messaging.TaskContextExtensions"/>).
/// </summary>
internal sealed class SimulatedVolumes(SimCluster cluster, ClientProcess driver)
{
    public const int ObjectSize = 64 << 10;
    public const int Block = 4096;

    private const long SecondUs = 1_000_000;

    private static readonly ClusterOptions Options = new()
    {
        OsdCount = 3,
        ProposeMinUs = 1000,
        ProposeMaxUs = 5000,
        LateMapShare = 0,
        LateCopyShare = 0,
    };

    private VolumeProcess _admin = null!;

    public SimCluster Cluster => cluster;

    /// <summary>The process that administers the volumes.</summary>
    public ClientProcess Process => _admin.Process;

    public VolumePool Pool => _admin.Pool;

    public static void Simulate(Func<SimulatedVolumes, Task> test, int seed = 1)
    {
        SimCluster cluster = new((ulong)seed, Options, new EventTrace(0));
        cluster.Events.RunUntil(2 * SecondUs);
        cluster.Monitor.Submit(SimCommands.CreatePool("data", pgNum: 2, size: 2, minSize: 1));
        cluster.Events.RunUntil(6 * SecondUs);
        ClientProcess driver = cluster.AddClient();
        driver.Start(async () =>
        {
            SimulatedVolumes world = new(cluster, driver);
            world._admin = await world.AddHostAsync("console");
            await test(world);
        });
        while (driver.UnfinishedTasks > 0)
        {
            Assert.True(cluster.Events.RunNext(1000 * SecondUs), "the test did not finish in simulated time");
        }
    }

    public static byte[] Bytes(byte value, int count) => [.. Enumerable.Repeat(value, count)];

    /// <summary>
    /// With a collection expression, <see cref="Assert"/> would take a span, which cannot be held across an await.
    /// </summary>
    public static void AssertBytes(byte[] expected, byte[] actual) => Assert.Equal(expected, actual);

    public static async Task<byte[]> ReadAllAsync(Volume volume)
    {
        byte[] all = new byte[volume.Size];
        Assert.Equal(all.Length, await volume.ReadAsync(0, all));
        return all;
    }

    /// <summary>
    /// Starts a write. Unlike <see cref="Volume.WriteAsync"/>, it reports every error through the task.
    /// </summary>
    public static async Task WriteAsync(Volume volume, long offset, params byte[] data) =>
        await volume.WriteAsync(offset, data);

    public static async Task FailsAsync(ErrorCode code, Task operation, params string[] mentions) =>
        ErrorAssert.Is(code, await Assert.ThrowsAnyAsync<CairnException>(() => operation), mentions);

    public async Task<VolumeProcess> AddHostAsync(string host, string entity = ClientCaps.Administrator)
    {
        ClientProcess process = cluster.AddClient(entity, host: host);
        return new VolumeProcess(process, await VolumePool.OpenAsync(process.Client, "data"));
    }

    /// <summary>Creates another pool, and opens it in the administrator's process.</summary>
    public async Task<VolumePool> AddPoolAsync(string name)
    {
        await RunAsync(SimCommands.CreatePool(name, pgNum: 2, size: 2, minSize: 1));
        return await VolumePool.OpenAsync(Process.Client, name);
    }

    /// <summary>Creates and opens the volume "v".</summary>
    public async Task<Volume> CreateAsync(long size, int objectSize = ObjectSize) =>
        await Pool.OpenAsync(await Pool.CreateAsync("v", size, objectSize));

    /// <summary>Creates a volume that is filled with one value, and closes it.</summary>
    public async Task CreateFilledAsync(byte value, int objects, string name = "v")
    {
        await Pool.CreateAsync(name, objects * ObjectSize, ObjectSize);
        await FillAsync(value, name);
    }

    public async Task FillAsync(byte value, string name = "v")
    {
        await using Volume volume = await Pool.OpenAsync(name);
        await volume.WriteAsync(0, Bytes(value, (int)volume.Size));
    }

    /// <summary>Creates "v", which has ones at its snapshot "s", and twos now.</summary>
    public async Task CreateWithSnapshotAsync(int objects = 2)
    {
        await CreateFilledAsync(1, objects);
        await Pool.Snapshots.CreateAsync("v", "s");
        await FillAsync(2);
    }

    /// <summary>Creates "c", a clone of the snapshot "s" of "v", which is filled with sevens.</summary>
    public async Task CreateCloneAsync(int objects = 4)
    {
        await CreateFilledAsync(7, objects);
        await Pool.Snapshots.CreateAsync("v", "s");
        await Pool.Clones.CreateAsync("v", "s", "c");
    }

    /// <summary>Records a flatten job for the writer of "c", without waiting for it.</summary>
    public Task RequestFlattenAsync() => Pool.SendAsync("c", new() { RequestFlatten = new() }, CancellationToken.None);

    public Task<byte[]> ReadAsync(string name = "v", string? snapshot = null) => ReadAsync(Pool, name, snapshot);

    public static async Task<byte[]> ReadAsync(VolumePool pool, string name = "v", string? snapshot = null)
    {
        await using Volume volume = snapshot is null
            ? await pool.OpenAsync(name, readOnly: true)
            : await pool.Snapshots.OpenAsync(name, snapshot);
        return await ReadAllAsync(volume);
    }

    public async Task<int> CountObjectsAsync(VolumeInfo volume) =>
        await ObjectNames.GetContext(Pool.Context, volume.Id).ListChangesAsync(null).CountAsync();

    /// <summary>Sends a command, and gives the OSDs time to receive its map.</summary>
    public async Task RunAsync(Command command)
    {
        CommandResult result = CommandResult.Parser.ParseFrom(
            await driver.Client.SendCommandAsync(command.ToByteArray())
        );
        Assert.True(result.Status == CommandStatus.Ok, result.Message);
        await DelayAsync(1);
    }

    public Task DelayAsync(double seconds) => driver.DelayAsync((long)(seconds * SecondUs));

    public async Task UntilAsync(Func<bool> condition, [CallerArgumentExpression(nameof(condition))] string what = "")
    {
        long deadline = cluster.Events.NowUs + (400 * SecondUs);
        while (!condition())
        {
            Assert.True(cluster.Events.NowUs < deadline, $"it never became true: {what}");
            await DelayAsync(0.01);
        }
    }

    public void BlockOsds(ClientProcess process)
    {
        foreach (SimOsd osd in cluster.Osds)
        {
            cluster.Network.Block(process.Address, osd.Address);
        }
    }

    public void BlockMonitors(ClientProcess process)
    {
        cluster.Network.Block(process.Address, Address.Monitor);
        cluster.Network.Block(Address.Monitor, process.Address);
    }

    /// <summary>Returns a progress receiver that kills a process at the first report.</summary>
    public IProgress<CopyProgress> KillOnProgress(ClientProcess process) =>
        new FirstProgress(() =>
        {
            process.Kill();

            // The code that reports is running in the test's process, and would continue up to its next wait.
            BlockMonitors(process);
        });

    public void UnblockAll() => cluster.Network.UnblockAll();

    /// <summary>
    /// Lets a function replace the replies that <see cref="Process"/> gets from OSDs. It is given the first step of the
    /// request.
    /// </summary>
    public void InterceptReplies(Func<ObjectOp, OsdOpReply, OsdOpReply> intercept) =>
        Process.InterceptReply = reply =>
        {
            if (cluster.Requests.FindLast(r => r.Op.Id == reply.Id) is not { } request)
            {
                return reply;
            }

            return intercept(request.Op.Steps[0], reply);
        };

    private sealed class FirstProgress(Action? action) : IProgress<CopyProgress>
    {
        public void Report(CopyProgress value) => Interlocked.Exchange(ref action, null)?.Invoke();
    }
}
