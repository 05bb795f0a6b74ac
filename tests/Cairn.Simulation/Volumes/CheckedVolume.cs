using System.Buffers;
using Cairn.Client;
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
        (_simCluster, _model, _volume) = (simCluster, model, volume);
        Handle = model.GetHandles(process).Single(h => h.Number == volume.Handle!.Number);
        Handle.IsInUse = true;
        if (
            volume.Info.Id != Handle.Volume.Id
            || (ulong)volume.Info.SnapshotId != (Handle.Snapshot?.Id ?? 0)
            || (
                Handle.Invalidated is null
                && (Size < Handle.Size || Size > (Handle.Snapshot?.Size ?? Handle.Volume.Size))
            )
        )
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
        buffer.AsSpan().Fill(0xee);
        int read = 0;
        Memory<byte> destination = buffer.AsMemory(0, count * Blocks.Bytes);
        if (!await TryAsync("read", async () => read = await _volume.ReadAsync(first * Blocks.Bytes, destination)))
        {
            return null;
        }

        long[] tags = Blocks.Decode(buffer.AsSpan(0, read));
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
        if (await TryAsync("map", async () =>
            {
                await foreach (VolumeExtent extent in _volume.MapAsync(0, size))
                {
                    extents.Add(extent);
                }
            }))
        {
            Trace(
                $"map from {started}: {string.Join(' ', extents.Select(static e => (e.IsData, Blocks.Count(e.Length))))}"
            );
            if (extents.Aggregate(0L, static (end, e) => e.Offset == end ? end + e.Length : -1) != size)
            {
                _model.Report("an extent map has no gaps", $"{Handle} returned {string.Join(", ", extents)}");
            }

            Observe(
                extents
                    .Where(static e => !e.IsData)
                    .SelectMany(static e => Enumerable.Range(Blocks.Count(e.Offset), Blocks.Count(e.Length)))
                    .Select(static block => (block, 0L)),
                started,
                from
            );
        }
    }

    public Task WriteAsync(int first, int count)
    {
        long[] tags = [.. Enumerable.Range(0, count).Select(_ => _model.NextTag())];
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
            await _volume.ExclusiveLock.Writes.ExecuteAsync(
                ObjectNames.Get(Blocks.MaxObjects),
                new ObjectOperation().Remove()
            );
        }
        catch (CairnException e) when (e is not ObjectNotFoundException)
        {
            _simCluster.Coverage.Count("volume", $"write of an earlier owner failed: {e.Code}");
            return;
        }
        catch (ObjectNotFoundException)
        {
            // It was executed.
        }

        _model.Report("a write belongs to one period of ownership", $"an OSD has executed a write of {Handle}");
    }

    /// <summary>Continues for a guest whose server was killed, as the NBD server does.</summary>
    /// <returns>False if the guest must be restarted, because its view of the volume is stale.</returns>
    public async Task<bool> ResumeAsync(HandleModel previous)
    {
        bool IsExcused() => Handle.Volume.LockBreaks > previous.LockBreaks;
        bool isStale = previous.Invalidated is { By: var changer } && changer != Handle.Invalidated?.By && !IsExcused();

        // Recovered monitors have lost the tombstone. Only the map still shows a former writer, unless the volume was
        // removed.
        if (isStale && !previous.IsForgotten)
        {
            _model.Report("a guest does not resume after a forced change", $"{Handle} has resumed {previous}");
        }

        if (!previous.HasWritten)
        {
            return true;
        }

        if (
            !await TryAsync(
                "resumed lock",
                () =>
                    _volume.AcquireLockAsync(state =>
                        state.TakenOverEndpoints.Contains(Handle.Endpoint) ? "taken over" : null
                    ),
                mayFail: () =>
                    previous.Displaced is not null || previous.Invalidated is not null || Handle.Displaced is not null
            )
        )
        {
            return false;
        }

        if (isStale && !previous.WasInTrash)
        {
            _model.Report("a guest does not resume writing after a forced change", $"{Handle} has resumed {previous}");
        }

        if (
            !IsExcused()
            && !isStale
            && Handle.Volume.Handles.Find(h =>
                h.HasWritten
                && h.Period > previous.Period
                && h.Period < Handle.Period
                && !(h.IsShared && previous.IsShared)
            )
                is { } other
        )
        {
            _model.Report(
                "a guest does not resume after a takeover",
                $"{Handle} has resumed {previous}, although {other} has written"
            );
        }

        return true;
    }

    public async Task CloseAsync()
    {
        Handle.IsInUse = false;
        Trace("close");
        await _volume.DisposeAsync();
    }

    private bool HasLeaseOfFormerOwner() => _simCluster.Events.NowUs - Handle.Displaced?.AtUs < LeaseUs;

    /// <returns>The current time, and the time as of which the read must be up to date.</returns>
    private (long Started, long From) StartRead()
    {
        long now = _model.Tick();
        return (now, HasLeaseOfFormerOwner() ? Handle.Displaced!.Value.At : now);
    }

    private void Observe(IEnumerable<(int Block, long Tag)> blocks, long started, long from)
    {
        (VolumeHistory volume, long now) = (Handle.Volume, _model.Tick());
        if (Handle.Snapshot is null && started > Handle.FailsFrom)
        {
            _model.Report(
                "an old handle fails after a forced change",
                $"{Handle} completed a read that started at {started}"
            );
        }

        // Until the command returns, a handle that it has invalidated may still see the old content, but never the new
        // one.
        (from, int period) = (
            Math.Min(from, Handle.Invalidated?.At ?? from),
            Handle.Invalidated?.Period ?? volume.Period
        );
        foreach ((int block, long tag) in blocks)
        {
            List<BlockVersion>? candidates = Handle.Snapshot is null
                ? volume.Explain(block, tag, from, from, now, period)
                : null;
            if (candidates is [])
            {
                _model.Report(
                    "a read returns a permitted value",
                    $"{Handle} read {tag} in block {block} between {from} and {now}, up to period {period}; {volume.FormatBlock(block)}"
                );
                return;
            }

            if (candidates is not null)
            {
                volume.Observe(block, candidates, from, now);
            }

            SnapshotModel? origin = candidates is [var only] ? only.Origin : Handle.Snapshot;
            if (origin?.Observe(block, tag) is var (property, text))
            {
                _model.Report(property, $"{Handle} found that {text}");
                return;
            }

            if (tag != 0 && origin is not null && origin == volume.Parent && (origin.IsRemoved || !volume.IsFlattened))
            {
                _simCluster.Coverage.Count(
                    "path",
                    origin.IsRemoved ? "clone outlives its parent's snapshot" : "clone reads its parent"
                );
            }
        }
    }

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
        if (!await TryAsync(kind, async () => await change(), mayFail: () => Handle.Displaced is not null))
        {
            return;
        }

        long now = _model.Tick();
        Trace($"{kind} of {started} acknowledged at {now}");
        if (
            Handle.Period == int.MaxValue
            || started > Handle.FailsFrom
            || (started > Handle.WritesFailFrom && !isExempt)
        )
        {
            _model.Report(
                "no write is acknowledged after a takeover or a forced change",
                $"{Handle} completed the {kind} of {started}"
            );
            return;
        }

        Array.ForEach(versions, v => v.Acknowledged = isCertain ? now : BlockVersion.Never);
        if (!Handle.HasWritten)
        {
            Handle.HasWritten = true;
            Handle.Volume.CompleteTakeover(now, Handle.OldestPeriod);
            Handle
                .Volume.Handles.FindAll(h => h.Period < Handle.OldestPeriod)
                .ForEach(h => h.WritesFailFrom = Math.Min(h.WritesFailFrom, now));
        }
    }

    /// <summary>
    /// Runs an operation. A guest waits for any outage, so it may fail only if something has happened to its handle.
    /// </summary>
    private async Task<bool> TryAsync(string kind, Func<Task> operation, Func<bool>? mayFail = null)
    {
        _model.Operations++;
        bool needsLock = Handle is { IsWritable: true, Period: int.MaxValue };
        try
        {
            await operation();
            _simCluster.Coverage.Count("volume", $"{kind} succeeded");
            return true;
        }
        catch (Exception e)
            when (e is CairnException || (e is OperationCanceledException or ObjectDisposedException && !Handle.IsInUse)
            )
        {
            HasFailed = true;
            Trace($"{kind} failed: {e.Message}");
            _simCluster.Coverage.Count("volume", $"{kind} failed: {(e as CairnException)?.Code ?? "closed"}");
            bool isRefused =
                needsLock && Handle.Volume.HadStrictLock && (e as VolumeLockException)?.Reason == ErrorCode.VolumeInUse;
            if (
                Handle is { IsInUse: true, Invalidated: null } and not { HasExpired: true, Snapshot: not null }
                && !isRefused
                && mayFail?.Invoke() != true
            )
            {
                _model.Report("a valid handle does not fail", $"the {kind} on {Handle} failed: {e}");
            }

            return false;
        }
    }

    private void Trace(string text) => _simCluster.Trace($"{Handle}: {text}");
}
