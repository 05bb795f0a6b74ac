using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Volumes;
using Cairn.Volumes;

namespace Cairn.Simulation.VolumeLosses;

/// <summary>
/// Reads and writes the volumes of a family, and checks the results. A long-lived handle stays open until it fails, or
/// until a command needs the volume to be closed.
/// </summary>
internal sealed class FamilyIo(VolumeFamily family)
{
    private const int TagMax = 255;

    private readonly List<Handle> _handles = [];
    private long _lastTag;

    private SeededRandom Random => family.Random;

    public static async Task<long[]> ReadTagsAsync(Volume volume, int first, int count)
    {
        byte[] data = new byte[count * Blocks.Bytes];
        Blocks.FillWithGarbage(data);
        await volume.ReadAsync((long)first * Blocks.Bytes, data);
        return Blocks.Decode(data);
    }

    public Task WriteAsync(TrackedVolume volume)
    {
        (int first, int count) = PickRange(volume.Content.Size);
        return WriteAsync(volume, first, count);
    }

    public async Task WriteAsync(TrackedVolume volume, int first, int count)
    {
        Handle? handle = await GetHandleAsync(family.Writer, volume, snapshot: null);
        if (handle is null)
        {
            return;
        }

        _lastTag = (_lastTag % TagMax) + 1;
        long[] tags = [.. Enumerable.Repeat(_lastTag, count)];
        int disksLost = CountLostDisks();
        volume.Content.BeginWrite(first, tags);
        ContentModel begun = volume.Content.Copy();
        bool isWritten = await TryAsync(handle, "write", $"{first}+{count} = {_lastTag}", () =>
            handle.Volume.WriteAsync((long)first * Blocks.Bytes, Blocks.Encode(tags)).AsTask()
        );
        if (isWritten)
        {
            // A write that began after the disks had failed has waited for the loss, and so cannot be part of it.
            volume.Content.CompleteWrite(CountLostDisks() == disksLost ? volume.Content : begun, first, tags);
        }
    }

    public async Task ZeroAsync(TrackedVolume volume)
    {
        Handle? handle = await GetHandleAsync(family.Writer, volume, snapshot: null);
        if (handle is null)
        {
            return;
        }

        (int first, int count) = PickRange(volume.Content.Size);
        long offset = (long)first * Blocks.Bytes;
        long length = (long)count * Blocks.Bytes;
        long[] zeros = new long[count];
        bool isDiscard = Random.NextBool(0.5);
        volume.Content.BeginWrite(first, zeros);
        ContentModel begun = volume.Content.Copy();
        if (await TryAsync(handle, isDiscard ? "discard" : "write zeros", $"{first}+{count}", ClearAsync))
        {
            volume.Content.CompleteWrite(begun, first, zeros);
        }

        Task ClearAsync() =>
            isDiscard
                ? handle.Volume.DiscardAsync(offset, length).AsTask()
                : handle.Volume.WriteZeroesAsync(offset, length).AsTask();
    }

    /// <summary>Reads a random range or everything through a long-lived handle.</summary>
    /// <param name="snapshot">The name of a snapshot, or null for the volume itself.</param>
    public async Task ReadAsync(TrackedVolume volume, string? snapshot)
    {
        ClientProcess process = snapshot is null && Random.NextBool(0.5) ? family.Writer : family.Reader;
        Handle? handle = await GetHandleAsync(process, volume, snapshot);
        if (handle is null)
        {
            return;
        }

        int size = handle.Content.Size;
        (int first, int count) = Random.NextBool(0.5) ? (0, size) : PickRange(size);
        await ReadAsync(handle, first, count);
    }

    /// <summary>Reads everything through a fresh handle.</summary>
    /// <inheritdoc cref="ReadAsync(TrackedVolume, string?)"/>
    public async Task ReadAfreshAsync(TrackedVolume volume, string? snapshot)
    {
        Handle? handle = await OpenAsync(family.Administrator, volume, snapshot);
        if (handle is not null)
        {
            await ReadAsync(handle, first: 0, handle.Content.Size);
            await CloseAsync(handle);
        }
    }

    /// <summary>Opens a volume for its writer and its reader, unless they have it open.</summary>
    public async Task OpenLongLivedAsync(TrackedVolume volume)
    {
        await GetHandleAsync(family.Writer, volume, snapshot: null);
        await GetHandleAsync(family.Reader, volume, snapshot: null);
    }

    /// <summary>Whether both the writer and the reader have a volume open.</summary>
    public bool HasLongLivedHandles(TrackedVolume volume) =>
        _handles.Count(handle => handle.Owner == volume && handle.Snapshot is null) == 2;

    /// <summary>Lets the handles of a volume that has grown learn of its size.</summary>
    public async Task RefreshAsync(TrackedVolume volume)
    {
        foreach (Handle handle in _handles.FindAll(handle => handle.Owner == volume && handle.Snapshot is null))
        {
            await TryAsync(handle, "refresh", "", () => handle.Volume.RefreshAsync());
        }
    }

    /// <summary>Closes the handles of a volume itself, or of one snapshot.</summary>
    public Task CloseAsync(TrackedVolume volume, string? snapshot) =>
        CloseAsync(handle => handle.Owner == volume && handle.Snapshot == snapshot);

    public Task CloseSnapshotsAsync(TrackedVolume volume) =>
        CloseAsync(handle => handle.Owner == volume && handle.Snapshot is not null);

    public Task CloseAllAsync(TrackedVolume volume) => CloseAsync(handle => handle.Owner == volume);

    /// <summary>Picks a few blocks, a whole object, or any range.</summary>
    private (int First, int Count) PickRange(int size)
    {
        int first = Random.NextBelow(size);
        int count = Random.Pick([1, 1, 2, Blocks.PerObject, 1 + Random.NextBelow(size)]);
        if (count == Blocks.PerObject)
        {
            first -= first % Blocks.PerObject;
        }

        return (first, Math.Min(count, size - first));
    }

    private int CountLostDisks() => family.Cluster.Osds.Sum(static osd => osd.DisksLost);

    private async Task ReadAsync(Handle handle, int first, int count)
    {
        ContentModel begun = handle.Content.Copy();
        long[] tags = [];
        string kind = handle.Snapshot is null ? "read" : "read of a snapshot";
        if (!await TryAsync(handle, kind, $"{first}+{count}", ReadRangeAsync))
        {
            return;
        }

        family.Cluster.Trace($"volumes: {handle} has {string.Join(' ', tags)}");
        Violation? wrong = handle.Content.CompleteRead(begun, first, tags);
        if (wrong is not null)
        {
            throw new ViolationException(wrong.Property, $"{handle}: {wrong.Text}");
        }

        async Task ReadRangeAsync() => tags = await ReadTagsAsync(handle.Volume, first, count);
    }

    /// <returns>Null if a loss has kept the volume from being opened.</returns>
    private async Task<Handle?> GetHandleAsync(ClientProcess process, TrackedVolume volume, string? snapshot) =>
        _handles.Find(handle => handle.Process == process && handle.Owner == volume && handle.Snapshot == snapshot)
        ?? await OpenAsync(process, volume, snapshot);

    private async Task<Handle?> OpenAsync(ClientProcess process, TrackedVolume volume, string? snapshot)
    {
        long openedUs = family.NowUs;
        ContentModel content = family.Observer.GetContent(volume, snapshot);
        Handle? handle = null;
        await family.TryAsync(
            "open",
            $"{volume}@{snapshot} in client.{process.Number}",
            [volume.Name],
            openedUs,
            OpenHandleAsync
        );
        return handle;

        async Task OpenHandleAsync()
        {
            VolumePool pool = VolumePool.Open(process.Client, volume.Key.Pool);
            Volume opened = snapshot is null
                ? await pool.OpenAsync(volume.Name, readOnly: process != family.Writer)
                : await pool.Snapshots.OpenAsync(volume.Name, snapshot);
            handle = new Handle(opened, process, volume, snapshot, content, openedUs);
            _handles.Add(handle);
        }
    }

    /// <summary>Uses a handle, and closes it if that fails.</summary>
    private async Task<bool> TryAsync(Handle handle, string kind, string details, Func<Task> call)
    {
        if (await family.TryAsync(kind, $"{handle} {details}", [handle.Owner.Name], handle.OpenedUs, call))
        {
            return true;
        }

        await CloseAsync(handle);
        return false;
    }

    private async Task CloseAsync(Predicate<Handle> match)
    {
        foreach (Handle handle in _handles.FindAll(match))
        {
            await CloseAsync(handle);
        }
    }

    private async Task CloseAsync(Handle handle)
    {
        _handles.Remove(handle);
        await handle.Volume.DisposeAsync();
    }

    private sealed record Handle(
        Volume Volume,
        ClientProcess Process,
        TrackedVolume Owner,
        string? Snapshot,
        ContentModel Content,
        long OpenedUs
    )
    {
        public override string ToString() =>
            $"{Owner}@{Snapshot} (client.{Process.Number}, since {OpenedUs / 1000} ms)";
    }
}
