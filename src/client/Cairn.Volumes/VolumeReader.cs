using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Volumes.Clones;

namespace Cairn.Volumes;

/// <summary>
/// Reads a volume's data from its objects. Where an object does not exist, the data comes from the parent of a cloned
/// volume, or is zero. If the OSDs reject a read, it is repeated with the view that is current after the recovery.
/// </summary>
internal sealed class VolumeReader(Volume volume, ObjectLayout layout)
{
    /// <summary>Null unless the volume has been opened as a clone, with a handle.</summary>
    private readonly CloneObjectMap? _cloneMap = CreateCloneMap(volume);

    /// <summary>Fills a buffer with the data of a range that is within the volume.</summary>
    /// <returns>The length of the buffer.</returns>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<int> ReadAsync(long offset, Memory<byte> destination)
    {
        long started = volume.GetTimestamp();
        await volume.ThrottleAsync(destination.Length).NoContext();

        if (layout.IsWithinOneObject(offset, destination.Length))
        {
            using ObjectChunk chunk = await ReadChunkAsync(offset, destination.Length).NoContext();
            chunk.CopyTo(destination.Span);
            volume.RecordLoad(isWrite: false, destination.Length, started);
            return destination.Length;
        }

        await layout.ForEachChunkAsync(offset, destination, ReadChunkIntoAsync).NoContext();
        volume.RecordLoad(isWrite: false, destination.Length, started);
        return destination.Length;
    }

    /// <summary>
    /// Reads a range within a single object. If the volume does not have that object, the data comes from the parent of
    /// a clone, or is zero. A view is the volume's location and parent, as known when an attempt starts.
    /// </summary>
    /// <returns>The data, which the caller must dispose.</returns>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<ObjectChunk> ReadChunkAsync(
        long offset,
        int length,
        CancellationToken cancellationToken = default
    )
    {
        long number = layout.GetObjectNumber(offset);
        while (true)
        {
            volume.Handle?.ThrowIfInvalid();

            // A clone may cache which objects it has (_cloneMap). An object that is known to be absent is not
            // requested.
            (ReadView view, bool isKnownAbsent) = LocateObject(number);
            try
            {
                if (!isKnownAbsent)
                {
                    try
                    {
                        ReadBuffer stored = await ReadObjectAsync(view, offset, length, cancellationToken).NoContext();
                        return new ObjectChunk(stored, length);
                    }
                    catch (ObjectNotFoundException)
                    {
                        // The range was never written, or was discarded. It is read from the parent or as zeros below.
                    }
                }

                if (view.Parent is null)
                {
                    return new ObjectChunk(Stored: null, length);
                }

                if (!isKnownAbsent)
                {
                    // The read above found no object. Reporting that lets later reads use the map and skip the OSD.
                    _cloneMap?.OnObjectNotFound(number);
                }

                return await view.Parent.ReadAsync(offset, length, cancellationToken).NoContext();
            }
            catch (CairnException error) when (volume.Views.IsRecoverable(view, error))
            {
                // The recovery waits out a transient error or refreshes an outdated view. The loop repeats the read.
                await volume.Views.RecoverAsync(view, error).NoContext();
            }
        }
    }

    /// <summary>Reads a range of the volume from the volume's own object, without regard to a parent.</summary>
    private ValueTask<ReadBuffer> ReadObjectAsync(ReadView view, long offset, int length, CancellationToken token)
    {
        string name = ObjectNames.Get(layout.GetObjectNumber(offset));
        long start = layout.GetOffsetInObject(offset);
        return view.Objects.ReadBufferAsync(name, start, length, token);
    }

    private static CloneObjectMap? CreateCloneMap(Volume volume)
    {
        if (volume.Handle is null || volume.View.Parent is null)
        {
            return null;
        }

        return new CloneObjectMap(volume, volume.Handle);
    }

    /// <summary>
    /// Returns the view through which to read an object, and whether the object is known not to exist.
    /// </summary>
    private (ReadView View, bool IsAbsent) LocateObject(long number)
    {
        // The object map is consulted first, because it is valid only with a view that is at least as new.
        PoolContext location = volume.Objects;
        bool isAbsent = volume.ExclusiveLock.IsObjectAbsent(number);
        ReadView view = volume.View;

        // A read lease ends before the view loses its parent, so a map under a lease is consulted after the view.
        if (!isAbsent && _cloneMap is not null)
        {
            isAbsent = _cloneMap.IsObjectAbsent(number);
        }

        // If the volume has been moved in the meantime, the object map's answer may be about the old location.
        bool hasMoved = !ReferenceEquals(location, volume.Objects);
        return (view, isAbsent && !hasMoved);
    }

    private async Task ReadChunkIntoAsync(long offset, Memory<byte> destination)
    {
        using ObjectChunk chunk = await ReadChunkAsync(offset, destination.Length).NoContext();
        chunk.CopyTo(destination.Span);
    }
}
