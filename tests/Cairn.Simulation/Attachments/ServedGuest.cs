using Cairn.Client;
using Cairn.Maps.Wire;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Serving;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Volumes;
using Cairn.Volumes;
using ClientProcess = Cairn.Simulation.Clients.ClientProcess;

namespace Cairn.Simulation.Attachments;

/// <summary>
/// A virtual machine behind an NBD server. It keeps its cache when it reconnects or migrates, so it remains one guest
/// for <see cref="DiskHistory"/>. It resends unanswered requests, and often keeps trying after an error.
/// </summary>
/// <param name="process">The process in which the guest's own code runs. It never contacts the cluster.</param>
/// <param name="leavesAtUs">The time after which the guest starts no further request.</param>
internal sealed class ServedGuest(
    AttachmentWorld world,
    SeededRandom random,
    ClientProcess process,
    GuestKind kind,
    long leavesAtUs
)
{
    /// <summary>This block is written only for mounts and migrations, so it does not run out of tags.</summary>
    private const int Superblock = 2;

    private const string MachineName = "vm";

    private readonly string _path = $"{world.ActivePool}/{AttachmentWorld.Disk}";
    private readonly long _startUs = world.NowUs;
    private readonly long _pauseMaxUs = random.Pick([500_000L, 2_000_000L, 10_000_000L]);
    private readonly List<Task> _detaching = [];
    private IServedDisk _disk = null!;
    private string? _serial;
    private bool _hasBeenServed;
    private bool _hasWritten;
    private bool _isAwaitingHandover;
    private bool _isFenced;
    private int _migrations;

    /// <summary>This state is rare, so the guest then does its best to regain the lock by migrating again.</summary>
    private bool IsFencedDestination => kind == GuestKind.Device && _isFenced && _isAwaitingHandover;

    public async Task RunAsync()
    {
        IServedDisk? disk = await TryOpenAsync();
        if (disk is null)
        {
            return;
        }

        _disk = disk;
        while (!world.IsOver && world.NowUs < leavesAtUs)
        {
            bool hasSucceeded = await TryStepAsync();
            if (!hasSucceeded && (!_hasBeenServed || random.NextBool(0.25)))
            {
                break;
            }

            await PauseAsync();
        }

        await _disk.CloseAsync();
        await Task.WhenAll(_detaching);
    }

    private Task PauseAsync() => process.DelayAsync(random.NextInRange(0, _pauseMaxUs));

    private async Task<IServedDisk?> TryOpenAsync()
    {
        if (kind != GuestKind.Device)
        {
            return new SimNbdClient(world, random, process, kind, _path, instance: 0);
        }

        Guest? guest = random.NextBool(0.5) ? new Guest(MachineName) : null;
        return await TryAttachAsync(guest, takeOver: random.NextBool(0.35));
    }

    /// <summary>Attaches the disk on a host that has no device yet. Returns null if that fails.</summary>
    private async Task<SimDevice?> TryAttachAsync(Guest? guest, bool takeOver)
    {
        List<NbdHost> freeHosts = world.Hosts.FindAll(static host => host.Device is null);
        if (freeHosts.Count == 0)
        {
            return null;
        }

        SimDevice device = new(random.Pick(freeHosts));
        try
        {
            await device.AttachAsync(_path, guest, takeOver, volume => world.Takeovers.Register(volume, process));
            _hasBeenServed = true;
            return device;
        }
        catch (CairnException e)
        {
            world.RecordFailure(process, "attach", e);
            return null;
        }
        catch (ConnectionBrokenException)
        {
            return null;
        }
    }

    private async Task<bool> TryStepAsync()
    {
        world.Operations++;
        try
        {
            await StepAsync();
            return true;
        }
        catch (CairnException e)
        {
            _isFenced |= e is VolumeException { Reason: ErrorCode.VolumeFenced };
            world.RecordFailure(process, $"{kind} guest", e);
            if (!IsJustified(e))
            {
                world.Report(
                    "a guest that nobody has displaced can continue",
                    $"client.{process.Number} ({kind}) got {e.Code} at {world.NowUs} us: {e.Message}"
                );
            }

            return false;
        }
    }

    private Task StepAsync()
    {
        // A device has the lock from the start, which the history learns from a write.
        if (kind == GuestKind.Device && !_hasWritten)
        {
            return WriteAsync(Superblock);
        }

        // A second migration before the handover would fence the guest, so only one that is fenced anyway tries that.
        bool isSettled = !_isAwaitingHandover || _isFenced;
        bool canMigrate = kind is GuestKind.Device or GuestKind.Named && _hasBeenServed && isSettled;
        if (canMigrate && random.NextBool(IsFencedDestination ? 0.9 : 0.3))
        {
            return MigrateAsync();
        }

        int block = (random.NextBelow(Blocks.MaxObjects) * Blocks.PerObject) + random.NextBelow(Superblock);
        return world.CanWrite(block) && random.NextBool(0.7) ? WriteAsync(block) : ReadAsync(block);
    }

    /// <summary>Migrates to another host, or gives up halfway. Closing the source races with the next write.</summary>
    private async Task MigrateAsync()
    {
        IServedDisk? destination = await TryOpenDestinationAsync();
        if (destination is null)
        {
            return;
        }

        IServedDisk unused = destination;
        try
        {
            // The catalog's backup may lack a device that was fenced just before a monitor recovery. Only this write
            // then shows that the device still had the lock.
            double writeProbability = IsFencedDestination ? 0 : 0.5;
            if (kind == GuestKind.Device && (world.HaveMonitorsRecovered || random.NextBool(writeProbability)))
            {
                await WriteAsync(Superblock);
            }

            await PauseAsync();
            if (random.NextBool(0.8))
            {
                unused = _disk;
                _disk = destination;
                _isAwaitingHandover = true;
                world.Record(process, "guest migrated");
            }
        }
        finally
        {
            _detaching.Add(DetachLaterAsync(unused));
        }
    }

    private async Task<IServedDisk?> TryOpenDestinationAsync()
    {
        if (kind == GuestKind.Device)
        {
            return await TryAttachAsync(new Guest(MachineName, IsIncoming: true, _serial), takeOver: false);
        }

        _migrations++;
        SimNbdClient destination = new(world, random, process, kind, _path, _migrations)
        {
            Options = $":serial={_serial}:incoming={_migrations}",
        };
        try
        {
            await destination.SendAsync(static _ => Task.CompletedTask);
            return destination;
        }
        catch (Exception e) when (e is CairnException or ConnectionBrokenException)
        {
            world.Record(process, "migration refused");
            await destination.CloseAsync();
            return null;
        }
    }

    private async Task DetachLaterAsync(IServedDisk device)
    {
        await PauseAsync();
        await device.CloseAsync();
    }

    private async Task WriteAsync(int block)
    {
        DiskWrite write = world.History.BeginWrite(process.Number, block, world.NowUs);
        byte[] data = Blocks.Encode([write.Tag]);
        Volume volume = await SendUntilAnsweredAsync(async export =>
        {
            await export.AdmitWriterAsync();
            await export.Volume.WriteAsync(block * Blocks.Bytes, data);
            return export.Volume;
        });

        world.History.EndWrite(write, world.NowUs);
        world.Cluster.Trace($"{write} to {volume.Info} was acknowledged");
        world.Record(
            process,
            volume.RequiredHandle.InheritsLock ? $"{kind} guest resumed" : $"{kind} guest has written"
        );
        if (_isAwaitingHandover)
        {
            world.Record(process, "lock handed over");
        }

        _hasWritten = true;
        _isAwaitingHandover = false;
    }

    private async Task ReadAsync(int block)
    {
        CallInterval read = new(world.NowUs);
        long[] tags = await SendUntilAnsweredAsync(export => AttachmentWorld.ReadAsync(export.Volume, block, count: 1));
        read.EndBy(world.NowUs);
        world.History.CheckRead(process.Number, block, tags[0], read);
    }

    private async Task<T> SendUntilAnsweredAsync<T>(Func<Export, Task<T>> request)
    {
        while (true)
        {
            try
            {
                T result = default!;
                await _disk.SendAsync(async export =>
                {
                    _hasBeenServed = true;
                    _serial ??= export.Volume.Info.Serial;
                    result = await request(export);
                });
                return result;
            }
            catch (ConnectionBrokenException)
            {
                await process.DelayAsync(random.NextInRange(1_000, SimNbdServer.RetryDelayUs));
            }
        }
    }

    /// <summary>Whether something can have taken the disk away. Faults of servers and connections must not.</summary>
    private bool IsJustified(CairnException error)
    {
        if (!_hasBeenServed || world.MayHaveEvictedSince(_startUs))
        {
            return true;
        }

        bool asksForFirstLock = kind != GuestKind.Device && !_hasWritten;
        return (error as VolumeException)?.Reason switch
        {
            ErrorCode.VolumeFenced => world.Takeovers.HasRival(process),
            ErrorCode.VolumeInUse or ErrorCode.VolumeAttached => asksForFirstLock,
            _ => false,
        };
    }
}
