using Cairn.Client;
using Cairn.Maps.Namespaces;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Volumes;
using Cairn.Volumes;

namespace Cairn.Simulation.Attachments;

/// <summary>A process that opens the disk once, and uses it until its time is up or it gets an error.</summary>
/// <param name="leavesAtUs">The time after which the guest starts no further request.</param>
internal sealed class DiskGuest(AttachmentWorld world, SeededRandom random, ClientProcess process, long leavesAtUs)
{
    private const int RequestsInFlight = 2;

    private readonly long _startUs = world.NowUs;
    private readonly long _pauseMaxUs = random.Pick([300_000L, 1_500_000L, 6_000_000L]);
    private readonly bool _isReadOnly = process.Entity == AttachmentWorld.ReadOnlyNode || random.NextBool(0.2);
    private bool _hasFailed;

    public async Task RunAsync()
    {
        await using Volume? disk = await TryOpenAsync();
        if (disk is null)
        {
            return;
        }

        IEnumerable<Task> queues = Enumerable.Range(0, RequestsInFlight).Select(queue => RunQueueAsync(disk, queue));
        await Task.WhenAll(queues);
    }

    private async Task<Volume?> TryOpenAsync()
    {
        try
        {
            VolumePool pool = await VolumePool.OpenAsync(process.Client, world.ActivePool);
            Volume disk = await pool.OpenAsync(AttachmentWorld.Disk, _isReadOnly);
            if (disk.IsReadOnly && disk.Info.MirrorRole is not (MirrorRole.None or MirrorRole.Primary))
            {
                // A copy that is not primary can be read, but it does not receive the writes to the other copy.
                await disk.DisposeAsync();
                return null;
            }

            world.Takeovers.Register(disk, process);
            world.Record(process, "guest started");
            return disk;
        }
        catch (CairnException e)
        {
            world.RecordFailure(process, "open", e);
            return null;
        }
    }

    /// <summary>Sends one request after another. Each queue has its own block in each object.</summary>
    private async Task RunQueueAsync(Volume disk, int queue)
    {
        while (!_hasFailed && !world.IsOver && world.NowUs < leavesAtUs)
        {
            try
            {
                await SendRequestAsync(disk, queue);
            }
            catch (CairnException e)
            {
                _hasFailed = true;
                world.RecordFailure(process, "I/O", e);
                CheckFailure(e);
                return;
            }

            await process.DelayAsync(random.NextInRange(0, _pauseMaxUs));
        }
    }

    private Task SendRequestAsync(Volume disk, int queue)
    {
        world.Operations++;
        int objectNumber = random.NextBelow(Blocks.MaxObjects);
        int block = (objectNumber * Blocks.PerObject) + queue;
        bool canWrite = !_isReadOnly && world.CanWrite(block);
        return canWrite && random.NextBool(0.7) ? WriteAsync(disk, block) : ReadAsync(disk, block);
    }

    private async Task WriteAsync(Volume disk, int block)
    {
        DiskWrite write = world.History.BeginWrite(process.Number, block, world.NowUs);
        byte[] data = Blocks.Encode([write.Tag]);
        await disk.WriteAsync(block * Blocks.Bytes, data);

        world.History.EndWrite(write, world.NowUs);
        world.Cluster.Trace($"{write} to {disk.Info} was acknowledged");
        world.Record(process, $"{process.Entity} has written");
        CheckRightToWrite(disk);
    }

    private async Task ReadAsync(Volume disk, int block)
    {
        CallInterval read = new(world.NowUs);
        long[] tags = await AttachmentWorld.ReadAsync(disk, block, count: 1);
        read.EndBy(world.NowUs);
        world.History.CheckRead(process.Number, block, tags[0], read);
    }

    /// <summary>Checks that the map does not let this guest write a disk that is published only to other hosts.</summary>
    private void CheckRightToWrite(Volume disk)
    {
        NamespaceId id = new(disk.Info.PoolId, VolumeNamespace.GetName(disk.Info.Id));
        NamespaceState state = world.Cluster.Monitor.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
        bool isWriter = state.FindWriter(process.Entity, process.Client.Id) is not null;
        bool isPublishedHere = state.Publications.Any(publication => publication.Entity == process.Entity);
        if (isWriter && !state.Publications.IsEmpty && !isPublishedHere)
        {
            world.Report(
                "a published volume is written only as published",
                $"client.{process.Number} ({process.Entity}) is a writer at {world.NowUs} us"
            );
        }
    }

    /// <summary>Checks that something can have taken the disk away. Faults, moves and mirrors must not.</summary>
    private void CheckFailure(CairnException error)
    {
        bool mayBeEvicted = world.MayHaveEvictedSince(_startUs);
        bool hasRival = world.Takeovers.HasRival(process);
        bool isJustified = (error as VolumeException)?.Reason switch
        {
            ErrorCode.VolumeInvalidated => mayBeEvicted,
            ErrorCode.VolumeFenced => !_isReadOnly && (mayBeEvicted || hasRival),
            ErrorCode.VolumeInUse => !_isReadOnly && (world.MayHaveBeenPublished || world.HasStrictLock),
            _ => false,
        };
        if (!isJustified)
        {
            world.Report(
                "a guest fails only if its volume is taken away",
                $"client.{process.Number} got {error.Code} at {world.NowUs} us: {error.Message}"
            );
        }
    }
}
