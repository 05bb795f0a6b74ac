using System.Collections;
using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Objects.Operations;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Clones;

/// <summary>Lays a clone's own objects over those of its parent.</summary>
/// <remarks>
/// An object of the clone hides everything that the parent has in its place. So the first write to a part of an object brings the rest up
/// from the parent, and a discard leaves an empty object. No object is removed while the volume is open. Others may still read it as a
/// clone after the last object has been brought up.
/// </remarks>
internal sealed class CloneLayer(Volume volume, PoolContext objects, VolumeHold hold)
{
    /// <summary>Zeroes between two pieces of data that are written, rather than left out: each piece costs something, too.</summary>
    private const int GapBytesMin = 32 << 10;

    /// <summary>Of the parent's objects that are brought up at a time: thousands of first writes may come at once.</summary>
    private const int BroughtUpBytesMax = 32 << 20;

    private readonly int _shift = int.Log2(volume.Info.ObjectSize);

    private readonly ConcurrentDictionary<long, Task> _bringingUp = [];
    private readonly SemaphoreSlim _roomToBringUp = new(Math.Max(1, BroughtUpBytesMax / volume.Info.ObjectSize));

    /// <summary>
    /// Objects that the clone has for certain. What the cluster finds may have been removed: as long as a PG's primary lacks an object, it
    /// does not know that. To take such a one for the clone's own would hide what the parent has there.
    /// </summary>
    private readonly ObjectBitmap _own = new();

    /// <summary>Which of these objects hide what a parent has, or are there for another reason.</summary>
    public async Task<BitArray> FindShownAsync(long first, int count)
    {
        BitArray found = await hold.FindAsync(first, count).ConfigureAwait(false);
        if (volume.Parent is { } parent)
        {
            await foreach (long number in parent.ListAsync(first, first + count).ConfigureAwait(false))
            {
                found[(int)(number - first)] = true;
            }
        }

        return found;
    }

    /// <summary>Gives the clone an object with all that its parent has there, unless it has one.</summary>
    /// <param name="isAdvice">See <see cref="Volume.ChangeAsync(long, IReadOnlyList{ObjectOp}, bool)"/>.</param>
    /// <returns>Whether there was anything to do.</returns>
    public async ValueTask<bool> BringUpAsync(long number, bool isAdvice = false)
    {
        bool isDone = false;
        await hold.EnsureAsync(number, number).ConfigureAwait(false);
        while (!IsOwn(number) && await volume.Parent!.HasAsync(number).ConfigureAwait(false))
        {
            TaskCompletionSource mine = new(TaskCreationOptions.RunContinuationsAsynchronously);
            Task first = _bringingUp.GetOrAdd(number, mine.Task);
            if (first != mine.Task)
            {
                await first.ConfigureAwait(false);
                continue; // If it failed, it is up to us.
            }

            try
            {
                isDone = await BringUpOnceAsync(number, isAdvice).ConfigureAwait(false);
            }
            finally
            {
                _bringingUp.TryRemove(number, out _);
                mine.SetResult();
            }
        }

        return isDone;
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public async ValueTask WriteOverParentAsync(long offset, ReadOnlyMemory<byte> data)
    {
        volume.Independence?.Begin(volume);
        long number = offset >> _shift;
        bool hidesAll = volume.InObject(offset) == 0 && offset + data.Length >= Math.Min((number + 1) << _shift, volume.Parent!.Size);
        if (!hidesAll)
        {
            await BringUpAsync(number).ConfigureAwait(false);
        }

        await volume.ChangeAsync(number, new WriteOp((ulong)volume.InObject(offset), data)).ConfigureAwait(false);
        NoteOwn(number); // Only now: had it failed, what the parent has there would still have to come up.
    }

    /// <summary>Objects of which something is to be cleared.</summary>
    public async IAsyncEnumerable<long> ShownInAsync(ParentLayer parent, long offset, long end)
    {
        (long next, long to) = (offset >> _shift, volume.CountObjects(end));
        await foreach (long below in parent.ListAsync(next, to).ConfigureAwait(false))
        {
            for (; (next = hold.Objects.NextOf(next, below)) < below; next++)
            {
                yield return next;
            }

            yield return below;
            next = below + 1;
        }

        for (; (next = hold.Objects.NextOf(next, to)) < to; next++)
        {
            yield return next;
        }
    }

    /// <summary>Clears a part of an object so that nothing of the parent shows there.</summary>
    /// <param name="isAdvice">
    /// Also if nobody is said to rely on the zeroes: file systems over a loop device do, whose discards and zeroes come here alike.
    /// </param>
    /// <returns>False: the parent has nothing there, and it is cleared as in any volume.</returns>
    public async ValueTask<bool> TryHideAsync(long number, long from, long to, bool isAdvice)
    {
        if (volume.Parent is not { } parent || !await parent.HasAsync(number).ConfigureAwait(false))
        {
            return false;
        }

        volume.Independence?.Begin(volume);
        long start = number << _shift;
        bool isWhole = from <= start && to >= start + volume.Info.ObjectSize;
        if (isWhole)
        {
            await volume.ChangeAsync(number, new WriteFullOp(default), isAdvice).ConfigureAwait(false);
            NoteOwn(number);
        }
        else
        {
            await BringUpAsync(number, isAdvice).ConfigureAwait(false);
            from = Math.Max(from, start);
            to = Math.Min(to, start + volume.Info.ObjectSize);
            await volume.ChangeAsync(number, new ZeroOp((ulong)(from - start), (ulong)(to - from)), isAdvice).ConfigureAwait(false);
        }

        return true;
    }

    private bool IsOwn(long number) => _own.Knows(number) && _own.MayExist(number);

    private void NoteOwn(long number)
    {
        hold.Objects.Add(number);
        if (!_own.Knows(number))
        {
            _own.Learn(ObjectBitmap.ChunkOf(number), new BitArray(ObjectBitmap.ChunkObjects));
        }

        _own.Add(number);
    }

    /// <summary>Asks for the object itself: the answer waits until its PG's primary has it, or knows that it was removed.</summary>
    private async Task<bool> HasObjectAsync(long number)
    {
        try
        {
            await objects.StatAsync(VolumeNames.ObjectName(number)).ConfigureAwait(false);
            return true;
        }
        catch (ObjectNotFoundException)
        {
            return false;
        }
    }

    /// <returns>False: the clone had the object already.</returns>
    private async Task<bool> BringUpOnceAsync(long number, bool isAdvice)
    {
        if (hold.Objects.MayExist(number) && await HasObjectAsync(number).ConfigureAwait(false))
        {
            NoteOwn(number);
            return false;
        }

        await _roomToBringUp.WaitAsync().ConfigureAwait(false);
        try
        {
            // It goes back to where it is used again only once it was sent: after an error somebody may have it still.
            VolumePiece piece = await volume.Parent!.ReadAsync(number << _shift, volume.Info.ObjectSize).ConfigureAwait(false);
            try
            {
                // Another attempt of ours may be under way, or a write of the whole object: then this must do nothing.
                await volume.ChangeAsync(number, [new CreateOp(Exclusive: true), .. WritesOf(piece.Data)], isAdvice).ConfigureAwait(false);
            }
            catch (ObjectExistsException)
            {
            }

            piece.Dispose();
        }
        finally
        {
            _roomToBringUp.Release();
        }

        NoteOwn(number);
        return true;
    }

    /// <summary>What to write so that an empty object has this data: zeroes need not be stored.</summary>
    private static IEnumerable<ObjectOp> WritesOf(ReadOnlyMemory<byte> data)
    {
        for (int at = 0; at < data.Length;)
        {
            int first = data.Span[at..].IndexOfAnyExcept((byte)0);
            if (first < 0)
            {
                yield break;
            }

            int start = (at + first) & -Volume.SectorBytes;
            int end = start;
            do
            {
                // On to the next block that is all zeroes, and has as many behind it.
                end = Math.Min(data.Length, end + Volume.SectorBytes);
            }
            while (end < data.Length && data.Span[end..Math.Min(data.Length, end + GapBytesMin)].ContainsAnyExcept((byte)0));

            yield return new WriteOp((ulong)start, data[start..end]);
            at = end;
        }
    }
}
