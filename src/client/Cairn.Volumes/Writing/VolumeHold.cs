using System.Collections;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Volumes.Directory;

namespace Cairn.Volumes.Writing;

/// <summary>
/// A process's right to write a volume. Its first write takes the volume, and while it holds the volume it knows which objects exist. Once
/// another process has taken over, the volume has to be opened again before it can be retaken.
/// </summary>
/// <param name="writers">The cluster's record of who may write.</param>
/// <param name="countObjects">How many objects the volume can have by its size, as far as that is known here.</param>
/// <param name="patience">Waits out an outage during which the cluster can't say who may write.</param>
/// <param name="shares">Others write the volume too, so which objects exist has to be looked up each time.</param>
internal sealed class VolumeHold(IVolumeWriters writers, Func<long> countObjects, Patience patience, bool shares = false)
{
    private readonly SemaphoreSlim _taking = new(1, 1);
    private readonly CancellationTokenSource _closing = new();
    private readonly TaskCompletionSource _lost = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource _losing = new();
    private volatile bool _isHeld;
    private volatile bool _wasHeld;

    /// <summary>Completes when another process has taken the volume from this one.</summary>
    public Task Lost => _lost.Task;

    /// <summary>
    /// Cancels unanswered writes when the volume is lost. If they were resent after this process retook the volume, they would overwrite
    /// what the other process wrote in between.
    /// </summary>
    public CancellationToken UntilLost => _losing.Token;

    public bool IsHeld => _isHeld;

    /// <summary>The epoch since which we hold the volume. Writes are valid only for this period, however often they are retried.</summary>
    public Epoch Since { get; private set; }

    /// <summary>The objects that exist. This is only maintained for a volume that is not shared.</summary>
    public ObjectBitmap Objects { get; } = new();

    /// <summary>Whether it is certain that there is no such object.</summary>
    public bool IsAbsent(long number) => _isHeld && !shares && !Objects.MayExist(number);

    /// <summary>Notes that an object exists from now on. Call <see cref="EnsureAsync"/> first.</summary>
    public void NoteWritten(long number)
    {
        if (!shares)
        {
            Objects.Add(number);
        }
    }

    /// <inheritdoc cref="NoteWritten"/>
    public void NoteRemoved(long number)
    {
        if (!shares)
        {
            Objects.Remove(number);
        }
    }

    /// <summary>Lists the objects in a range that may exist, in order. Call <see cref="EnsureAsync"/> first.</summary>
    /// <param name="to">The end of the range, exclusive.</param>
    public async IAsyncEnumerable<long> ExistingAsync(long first, long to)
    {
        for (long end; first < to; first = end)
        {
            long start = first - (first % ObjectBitmap.ChunkObjects);
            end = Math.Min(to, start + ObjectBitmap.ChunkObjects);
            ObjectBitmap objects = shares ? await LookAsync(start).ConfigureAwait(false) : Objects;
            for (long number = objects.NextOf(first, end); number < end; number = objects.NextOf(number + 1, end))
            {
                yield return number;
            }
        }
    }

    /// <summary>Makes sure that we hold the volume, and know which of these objects exist. Call it before writing to them.</summary>
    /// <exception cref="VolumeTakenException">It was taken from us.</exception>
    public ValueTask EnsureAsync(long first, long last) =>
        _isHeld && (shares || KnowsAll(first, last))
            ? ValueTask.CompletedTask
            : new ValueTask(TakeAsync(first, last, objection: null));

    /// <summary>Takes the volume now, if it is not held.</summary>
    /// <param name="objection">See <see cref="IVolumeWriters.TakeAsync"/>. It is asked also if the volume is held.</param>
    /// <exception cref="VolumeTakenException">The volume was taken from us, or there is a reason not to take it.</exception>
    public Task TakeAsync(Func<NamespaceState, string?>? objection) =>
        objection?.Invoke(writers.State) is { } why ? Task.FromException(new VolumeTakenException(why))
        : _isHeld ? Task.CompletedTask
        : TakeAsync(0, 0, objection);

    /// <summary>Another process has taken the volume.</summary>
    public void Lose()
    {
        _isHeld = false;
        writers.LetGo();
        _lost.TrySetResult();
        _losing.Cancel();
    }

    /// <param name="mayReturn">See <see cref="IVolumeWriters.ReleaseAsync"/>.</param>
    public async Task ReleaseAsync(bool mayReturn)
    {
        await _closing.CancelAsync().ConfigureAwait(false);
        // An attempt to take the volume may still succeed even if nobody waits for it any more. Those queued behind it end by themselves.
        await _taking.WaitAsync().ConfigureAwait(false);
        if (_wasHeld || writers.IsLeftTaken)
        {
            _isHeld = false;
            await writers.ReleaseAsync(mayReturn).ConfigureAwait(false);
        }
    }

    /// <summary>Which of these objects exist, whoever writes them.</summary>
    public async Task<BitArray> FindAsync(long first, int count)
    {
        if (_isHeld && !shares && Objects.Knows(first) && Objects.Knows(first + count - 1))
        {
            return new BitArray([.. Enumerable.Range(0, count).Select(i => Objects.MayExist(first + i))]);
        }

        return await writers.FindAsync(NamesOf(first, count)).ConfigureAwait(false);
    }

    /// <summary>Looks up which objects of a chunk exist now. In a shared volume, others create and remove them at any time.</summary>
    private async Task<ObjectBitmap> LookAsync(long chunkStart)
    {
        ObjectBitmap objects = new();
        objects.Learn(ObjectBitmap.ChunkOf(chunkStart), await AskAsync(NamesIn(chunkStart), writers.FindAsync).ConfigureAwait(false));
        return objects;
    }

    private bool KnowsAll(long first, long last)
    {
        for (int chunk = ObjectBitmap.ChunkOf(first); chunk <= ObjectBitmap.ChunkOf(last); chunk++)
        {
            if (!Objects.Knows((long)chunk * ObjectBitmap.ChunkObjects))
            {
                return false;
            }
        }

        return true;
    }

    private async Task TakeAsync(long first, long last, Func<NamespaceState, string?>? objection)
    {
        await _taking.WaitAsync(_closing.Token).ConfigureAwait(false);
        try
        {
            for (int chunk = ObjectBitmap.ChunkOf(first); chunk <= ObjectBitmap.ChunkOf(last); chunk++)
            {
                if (Lost.IsCompleted)
                {
                    throw new VolumeTakenException("another process has taken the volume over");
                }

                long start = (long)chunk * ObjectBitmap.ChunkObjects;
                if (_isHeld && (shares || Objects.Knows(start)))
                {
                    continue;
                }

                // The volume is taken only once: if we lost it a moment ago, it stays with its new holder.
                string[] names = shares ? [] : NamesIn(start);
                (Epoch since, BitArray exist) = _wasHeld
                    ? (Since, await AskAsync(names, writers.FindAsync).ConfigureAwait(false))
                    : await AskAsync(names, n => writers.TakeAsync(n, objection)).ConfigureAwait(false);
                if (!shares)
                {
                    Objects.Learn(chunk, exist);
                }

                if (!_wasHeld)
                {
                    Since = since;
                    _isHeld = _wasHeld = true;
                    _ = WatchAsync();
                }
            }
        }
        finally
        {
            _taking.Release();
        }
    }

    /// <summary>Asks the cluster, and retries for as long as a retry can help.</summary>
    private async Task<T> AskAsync<T>(IReadOnlyList<string> names, Func<IReadOnlyList<string>, Task<T>> ask)
    {
        while (true)
        {
            try
            {
                return await ask(names).ConfigureAwait(false);
            }
            catch (CairnException refusal) when (Patience.IsWorthWhile(refusal))
            {
                await patience.WaitAsync(refusal).ConfigureAwait(false);
            }
        }
    }

    private async Task WatchAsync()
    {
        try
        {
            await writers.WhenLostAsync(Since, _closing.Token).ConfigureAwait(false);
            Lose();
        }
        catch (OperationCanceledException)
        {
            // The volume is closed.
        }
        catch (ObjectDisposedException)
        {
            // The client was disposed.
        }
    }

    private string[] NamesIn(long chunkStart) =>
        NamesOf(chunkStart, (int)Math.Clamp(countObjects() - chunkStart, 0, ObjectBitmap.ChunkObjects));

    private static string[] NamesOf(long first, int count) =>
        [.. Enumerable.Range(0, count).Select(i => VolumeNames.ObjectName(first + i))];
}
