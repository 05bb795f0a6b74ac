using System.Buffers;
using Cairn.Client;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Volumes;

namespace Cairn.Simulation.Volumes;

/// <summary>
/// An open volume of the product. Each operation, whether it succeeds or fails, is checked against the model.
/// </summary>
internal sealed class CheckedVolume
{
    /// <summary>
    /// A takeover does not wait for the former owner. Until its lease has run out or the map arrives, that owner may
    /// therefore still answer from memory for objects that did not exist.
    /// </summary>
    private const long LeaseUs = 5_000_000;

    private readonly SimCluster _simCluster;
    private readonly CatalogModel _model;
    private readonly Volume _volume;

    public CheckedVolume(SimCluster simCluster, CatalogModel model, ClientProcess process, Volume volume)
    {
        _simCluster = simCluster;
        _model = model;
        _volume = volume;
        Handle = model.GetHandles(process).Single(h => h.Number == volume.Handle!.Number);
        Handle.IsInUse = true;
        if (!IsRightVolume())
        {
            model.Report(
                "the right volume is opened",
                $"{Handle} has {Handle.Size} blocks, but {volume.Info} with {Size} was opened"
            );
        }
    }

    public HandleModel Handle { get; }

    /// <summary>The size in blocks, as far as the product knows it.</summary>
    public int Size => Blocks.Count(_volume.Size);

    public bool IsShared => _volume.IsShared;

    public bool HasFailed { get; private set; }

    /// <returns>The tags, or null if the read has failed.</returns>
    public async Task<long[]?> ReadAsync(int first, int count)
    {
        (long started, long from) = StartRead();
        byte[] buffer = ArrayPool<byte>.Shared.Rent(count * Blocks.Bytes);
        Blocks.FillWithGarbage(buffer);
        Memory<byte> destination = buffer.AsMemory(0, count * Blocks.Bytes);

        int bytesRead = 0;
        bool succeeded = await TryAsync("read", async () =>
        {
            bytesRead = await _volume.ReadAsync(first * Blocks.Bytes, destination);
        });
        if (!succeeded)
        {
            return null;
        }

        long[] tags = Blocks.Decode(buffer.AsSpan(0, bytesRead));
        ArrayPool<byte>.Shared.Return(buffer);
        Trace($"read {first} from {started}: {string.Join(' ', tags)}");
        if (tags.Length != count && Handle.Invalidated is null)
        {
            _model.Report("reads are complete", $"{Handle} returned {tags.Length} of {count} blocks at {first}");
        }

        Observe(tags.Select((tag, i) => (first + i, tag)), started, from);
        return tags;
    }

    /// <summary>Maps the extents, which must cover the volume, and whose holes must read as zeros.</summary>
    public async Task MapAsync()
    {
        (long started, long from) = StartRead();
        List<VolumeExtent> extents = [];
        long size = _volume.Size;
        bool succeeded = await TryAsync("map", async () =>
        {
            await foreach (VolumeExtent extent in _volume.MapAsync(0, size))
            {
                extents.Add(extent);
            }
        });
        if (!succeeded)
        {
            return;
        }

        var summary = extents.Select(static extent => (extent.IsData, Blocks.Count(extent.Length)));
        Trace($"map from {started}: {string.Join(' ', summary)}");
        if (!CoverExactly(extents, size))
        {
            _model.Report("an extent map has no gaps", $"{Handle} returned {string.Join(", ", extents)}");
        }

        IEnumerable<int> holeBlocks = extents
            .Where(static extent => !extent.IsData)
            .SelectMany(static hole => Enumerable.Range(Blocks.Count(hole.Offset), Blocks.Count(hole.Length)));
        Observe(holeBlocks.Select(static block => (block, Tag: 0L)), started, from);
    }

    public Task WriteAsync(int first, int count)
    {
        long[] tags = new long[count];
        for (int i = 0; i < count; i++)
        {
            tags[i] = _model.NextTag();
        }

        return ChangeAsync("write", first, tags, isCertain: true, () =>
            _volume.WriteAsync(first * Blocks.Bytes, Blocks.Encode(tags))
        );
    }

    public Task WriteZeroesAsync(int first, int count) =>
        ChangeAsync("zero", first, new long[count], isCertain: true, () =>
            _volume.WriteZeroesAsync(first * Blocks.Bytes, count * Blocks.Bytes)
        );

    /// <param name="isCertain">Whether the discard must take effect. It need not if a disk is full.</param>
    public Task DiscardAsync(int first, int count, bool isCertain) =>
        ChangeAsync("discard", first, new long[count], isCertain, () =>
            _volume.DiscardAsync(first * Blocks.Bytes, count * Blocks.Bytes)
        );

    /// <summary>
    /// Sends a write of this closed handle after its process has acquired the lock again. The library cancels such
    /// writes, but a client of another release may resend one, so the OSDs must reject it.
    /// </summary>
    public async Task ResendOldWriteAsync()
    {
        try
        {
            ObjectOperation remove = new ObjectOperation().Remove();
            await _volume.ExclusiveLock.Writes.ExecuteAsync(ObjectNames.Get(Blocks.MaxObjects), remove);
        }
        catch (CairnException e) when (e is not ObjectNotFoundException)
        {
            _simCluster.Coverage.Count("volume", $"write of an earlier owner failed: {e.Code}");
            return;
        }
        catch (ObjectNotFoundException)
        {
            // An OSD has executed the write, and has found no object to remove.
        }

        _model.Report("a write belongs to one period of ownership", $"an OSD has executed a write of {Handle}");
    }

    /// <summary>Continues for a guest whose server was killed, as the NBD server does.</summary>
    /// <returns>False if the guest must be restarted, because its view of the volume is stale.</returns>
    public async Task<bool> ResumeAsync(HandleModel previous)
    {
        bool isStale = previous.Invalidated is not null && previous.Invalidated.By != Handle.Invalidated?.By;
        if (isStale)
        {
            _model.Report("a guest does not resume after a forced change", $"{Handle} has resumed {previous}");
        }

        if (!previous.HasWritten)
        {
            return true;
        }

        bool hasLock = await TryAsync("resumed lock", () => _volume.AcquireLockAsync(), () => Handle.IsHolderFenced);
        if (!hasLock)
        {
            return false;
        }

        if (isStale)
        {
            _model.Report("a guest does not resume writing after a forced change", $"{Handle} has resumed {previous}");
        }

        CheckNoWriterSince(previous);
        return true;
    }

    public async Task CloseAsync()
    {
        Handle.IsInUse = false;
        Trace("close");
        await _volume.DisposeAsync();
    }

    /// <summary>Whether the extents follow each other from offset zero to the size.</summary>
    private static bool CoverExactly(List<VolumeExtent> extents, long size)
    {
        long end = 0;
        foreach (VolumeExtent extent in extents)
        {
            if (extent.Offset != end)
            {
                return false;
            }

            end += extent.Length;
        }

        return end == size;
    }

    /// <summary>
    /// Whether the product has opened the volume or snapshot that the model expects, with a possible size.
    /// </summary>
    private bool IsRightVolume()
    {
        ulong expectedSnapshot = Handle.Snapshot?.Id ?? 0;
        if (_volume.Info.Id != Handle.Volume.Id || (ulong)_volume.Info.SnapshotId != expectedSnapshot)
        {
            return false;
        }

        if (Handle.Invalidated is not null)
        {
            return true;
        }

        // The volume may have grown since the monitors accepted the open.
        int currentSize = Handle.Snapshot?.Size ?? Handle.Volume.Size;
        return Size >= Handle.Size && Size <= currentSize;
    }

    /// <summary>
    /// Checks that no other handle has written between the periods of a guest's previous handle and of this one, unless
    /// it shared the volume with the guest.
    /// </summary>
    private void CheckNoWriterSince(HandleModel previous)
    {
        foreach (HandleModel other in Handle.Volume.Handles)
        {
            bool isBetween = other.Period > previous.Period && other.Period < Handle.Period;
            bool wasSharing = other.IsShared && previous.IsShared;
            if (other.HasWritten && isBetween && !wasSharing)
            {
                _model.Report(
                    "a guest does not resume after a takeover",
                    $"{Handle} has resumed {previous}, although {other} has written"
                );
                return;
            }
        }
    }

    private bool HasLeaseOfFormerOwner() =>
        Handle.Displaced is not null && _simCluster.Events.NowUs - Handle.Displaced.AtUs < LeaseUs;

    /// <returns>The current time, and the time as of which the read must be up to date.</returns>
    private (long Started, long From) StartRead()
    {
        long now = _model.Tick();
        return (now, HasLeaseOfFormerOwner() ? Handle.Displaced!.At : now);
    }

    /// <summary>Checks what a read has returned, up to the first block that the model does not permit.</summary>
    private void Observe(IEnumerable<(int Block, long Tag)> blocks, long started, long from)
    {
        long now = _model.Tick();
        if (Handle.Snapshot is null && started > Handle.FailsFrom)
        {
            _model.Report(
                "an old handle fails after a forced change",
                $"{Handle} completed a read that started at {started}"
            );
        }

        var window = new ReadWindow(from, now, Handle.Volume.Period);
        if (Handle.Invalidated is not null)
        {
            // Until the command returns, a handle that it has invalidated may still see the old content, but never the
            // new one.
            window = new ReadWindow(Math.Min(from, Handle.Invalidated.At), now, Handle.Invalidated.Period);
        }

        foreach ((int block, long tag) in blocks)
        {
            bool isPermitted = Handle.Snapshot is null
                ? ObserveInVolume(block, tag, window)
                : ObserveInSnapshot(Handle.Snapshot, block, tag);
            if (!isPermitted)
            {
                return;
            }
        }
    }

    /// <returns>False if the value is a violation, which has been reported.</returns>
    private bool ObserveInVolume(int block, long tag, ReadWindow window)
    {
        VolumeHistory volume = Handle.Volume;
        (long from, long until, int period) = window;
        List<BlockVersion> candidates = volume.Explain(block, tag, from, acknowledgedBefore: from, until, period);
        if (candidates.Count == 0)
        {
            _model.Report(
                "a read returns a permitted value",
                $"{Handle} read {tag} in block {block} between {from} and {until}, up to period {period}; "
                    + volume.FormatBlock(block)
            );
            return false;
        }

        volume.Observe(block, candidates, from, until);

        // If the value can only have come from a snapshot, this is a read of that snapshot too.
        SnapshotModel? origin = candidates.Count == 1 ? candidates[0].Origin : null;
        if (origin is null)
        {
            return true;
        }

        return ObserveInSnapshot(origin, block, tag);
    }

    /// <returns>False if the value is a violation, which has been reported.</returns>
    private bool ObserveInSnapshot(SnapshotModel snapshot, int block, long tag)
    {
        Violation? violation = snapshot.Observe(block, tag);
        if (violation is not null)
        {
            _model.Report(violation.Property, $"{Handle} found that {violation.Text}");
            return false;
        }

        bool isParentData = tag != 0 && snapshot == Handle.Volume.Parent;
        if (isParentData && snapshot.IsRemoved)
        {
            _simCluster.Coverage.Count("path", "clone outlives its parent's snapshot");
        }
        else if (isParentData && !Handle.Volume.IsFlattened)
        {
            _simCluster.Coverage.Count("path", "clone reads its parent");
        }

        return true;
    }

    /// <summary>
    /// Adds the new values of the blocks to the model, runs the change, and checks that it was allowed to succeed.
    /// </summary>
    /// <param name="isCertain">Whether the change must have taken effect if it succeeds.</param>
    private async Task ChangeAsync(string kind, int first, long[] tags, bool isCertain, Func<ValueTask> change)
    {
        long started = _model.Tick();

        // A discard of objects that do not exist is not sent to any OSD.
        bool isExempt = kind == "discard" && HasLeaseOfFormerOwner();
        BlockVersion[] versions = [.. tags.Select(tag => new BlockVersion(started, tag, writer: Handle))];
        for (int i = 0; i < versions.Length; i++)
        {
            Handle.Volume.Add(first + i, versions[i]);
        }

        Trace($"{kind} {first}+{tags.Length} with {tags[0]} at {started}");
        bool succeeded = await TryAsync(kind, async () => await change(), mayFail: () => Handle.IsHolderFenced);
        if (!succeeded)
        {
            return;
        }

        long now = _model.Tick();
        Trace($"{kind} of {started} acknowledged at {now}");
        bool hasNoLock = Handle.Period == HandleModel.NoPeriod;
        bool isAfterForcedChange = started > Handle.FailsFrom;
        bool isAfterTakeover = started > Handle.WritesFailFrom && !isExempt;
        if (hasNoLock || isAfterForcedChange || isAfterTakeover)
        {
            _model.Report(
                "no write is acknowledged after a takeover or a forced change",
                $"{Handle} completed the {kind} of {started}"
            );
            return;
        }

        foreach (BlockVersion version in versions)
        {
            version.Acknowledged = isCertain ? now : BlockVersion.Never;
        }

        if (!Handle.HasWritten)
        {
            RecordFirstWrite(now);
        }
    }

    /// <summary>
    /// Records the first acknowledged write of this handle. It completes the takeover, so the writes of earlier owners
    /// must fail from now on.
    /// </summary>
    private void RecordFirstWrite(long now)
    {
        Handle.HasWritten = true;
        Handle.Volume.CompleteTakeover(now, Handle.OldestPeriod);
        foreach (HandleModel other in Handle.Volume.Handles)
        {
            if (other.Period < Handle.OldestPeriod)
            {
                other.WritesFailFrom = Math.Min(other.WritesFailFrom, now);
            }
        }
    }

    /// <summary>
    /// Runs an operation. A guest waits for any outage, so it may fail only if something has happened to its handle.
    /// </summary>
    /// <param name="mayFail">
    /// Returns whether the caller knows of another reason for which the operation may fail.
    /// </param>
    /// <returns>Whether the operation has succeeded.</returns>
    private async Task<bool> TryAsync(string kind, Func<Task> operation, Func<bool>? mayFail = null)
    {
        _model.Operations++;
        bool needsLock = Handle.IsWritable && Handle.Period == HandleModel.NoPeriod;
        try
        {
            await operation();
            _simCluster.Coverage.Count("volume", $"{kind} succeeded");
            return true;
        }
        catch (Exception e) when (e is CairnException || IsCausedByClose(e))
        {
            HasFailed = true;
            Trace($"{kind} failed: {e.Message}");
            string code = (e as CairnException)?.Code ?? "closed";
            _simCluster.Coverage.Count("volume", $"{kind} failed: {code}");

            bool mayHaveLapsed = Handle.MayHaveLostSnapshot || Handle.MayBeMistakenForFenced;
            bool isHandleIntact = Handle.IsInUseAndValid && !mayHaveLapsed;
            bool isInUseError = e is VolumeLockException { Reason: ErrorCode.VolumeInUse };
            bool isRefusedByStrictLock = needsLock && Handle.Volume.HadStrictLock && isInUseError;
            bool isExcusedByCaller = mayFail is not null && mayFail();
            if (isHandleIntact && !isRefusedByStrictLock && !isExcusedByCaller)
            {
                _model.Report("a valid handle does not fail", $"the {kind} on {Handle} failed: {e}");
            }

            return false;
        }
    }

    private bool IsCausedByClose(Exception e) =>
        !Handle.IsInUse && e is (OperationCanceledException or ObjectDisposedException);

    private void Trace(string text) => _simCluster.Trace($"{Handle}: {text}");

    /// <summary>
    /// A read must return what the volume held at some time between two ticks, and nothing of a later period.
    /// </summary>
    private readonly record struct ReadWindow(long From, long Until, int Period);
}
