using System.Collections;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Volumes.Directory;

namespace Cairn.Volumes.Writing;

/// <summary>
/// A process's exclusive lock on a volume. The first write acquires it, and while the process owns it, it knows which objects exist. After
/// a takeover by another process, the volume must be reopened before the lock can be acquired again.
/// </summary>
/// <param name="provider">The cluster-side implementation of the lock.</param>
/// <param name="countObjects">Returns the number of objects that the volume can have, based on its locally known size.</param>
/// <param name="retryPolicy">Retries during an outage in which the cluster cannot grant the lock.</param>
/// <param name="isShared">Whether others also write to the volume, in which case object existence must be looked up each time.</param>
internal sealed class ExclusiveLock(IVolumeLockProvider provider, Func<long> countObjects, RetryPolicy retryPolicy, bool isShared = false)
{
    private readonly SemaphoreSlim _acquireGate = new(1, 1);
    private readonly CancellationTokenSource _closing = new();
    private readonly TaskCompletionSource _lost = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource _lostSource = new();
    private volatile bool _isOwner;
    private volatile bool _wasOwner;

    /// <summary>Completes when another process has taken over the lock.</summary>
    public Task Lost => _lost.Task;

    /// <summary>
    /// Cancels unacknowledged writes when the lock is lost. If they were resent after this process reacquired the lock, they would
    /// overwrite what the other process wrote in between.
    /// </summary>
    public CancellationToken LostToken => _lostSource.Token;

    public bool IsOwner => _isOwner;

    /// <summary>
    /// The epoch in which the lock was acquired. Writes are valid only for this period of ownership, no matter how often they are retried.
    /// </summary>
    public Epoch AcquiredEpoch { get; private set; }

    /// <summary>The objects that exist. This is only maintained for a volume that is not shared.</summary>
    public ObjectBitmap Objects { get; } = new();

    /// <summary>Whether the object is known not to exist.</summary>
    public bool IsObjectAbsent(long number) => _isOwner && !isShared && !Objects.MayExist(number);

    /// <summary>Records that an object now exists. Call <see cref="EnsureAcquiredAsync"/> first.</summary>
    public void MarkObjectExists(long number)
    {
        if (!isShared)
        {
            Objects.Add(number);
        }
    }

    /// <inheritdoc cref="MarkObjectExists"/>
    public void MarkObjectRemoved(long number)
    {
        if (!isShared)
        {
            Objects.Remove(number);
        }
    }

    /// <summary>Lists the objects in a range that may exist, in order. Call <see cref="EnsureAcquiredAsync"/> first.</summary>
    /// <param name="to">The end of the range, exclusive.</param>
    public async IAsyncEnumerable<long> ListExistingObjectsAsync(long first, long to)
    {
        for (long end; first < to; first = end)
        {
            long start = first - (first % ObjectBitmap.ChunkObjects);
            end = Math.Min(to, start + ObjectBitmap.ChunkObjects);
            ObjectBitmap objects = isShared ? await QueryObjectMapChunkAsync(start).NoContext() : Objects;
            for (long number = objects.FindNext(first, end); number < end; number = objects.FindNext(number + 1, end))
            {
                yield return number;
            }
        }
    }

    /// <summary>Ensures that the lock is owned and that the existence of these objects is known. Call it before writing to them.</summary>
    /// <exception cref="VolumeLockException">The lock was lost.</exception>
    public ValueTask EnsureAcquiredAsync(long first, long last) =>
        _isOwner && (isShared || IsRangeLoaded(first, last))
            ? ValueTask.CompletedTask
            : new ValueTask(AcquireAsync(first, last, getRefusalReason: null));

    /// <summary>Acquires the lock now, unless it is already owned.</summary>
    /// <param name="getRefusalReason">
    /// See <see cref="IVolumeLockProvider.AcquireAsync"/>. It is called even if the lock is already owned.
    /// </param>
    /// <exception cref="VolumeLockException">The lock was lost, or the takeover was refused.</exception>
    public Task AcquireAsync(Func<NamespaceState, string?>? getRefusalReason) =>
        getRefusalReason?.Invoke(provider.State) is { } reason ? Task.FromException(new VolumeLockException(reason))
        : _isOwner ? Task.CompletedTask
        : AcquireAsync(0, 0, getRefusalReason);

    /// <summary>Records that another process has taken over the lock.</summary>
    public void MarkLost()
    {
        _isOwner = false;
        provider.Unregister();
        _lost.TrySetResult();
        _lostSource.Cancel();
    }

    /// <param name="mayReconnect">See <see cref="IVolumeLockProvider.ReleaseAsync"/>.</param>
    public async Task ReleaseAsync(bool mayReconnect)
    {
        await _closing.CancelAsync().NoContext();
        // An acquisition may still succeed even if its caller is no longer waiting. Attempts queued after it are canceled.
        await _acquireGate.WaitAsync().NoContext();
        if (_wasOwner || provider.HasOrphanedLock)
        {
            _isOwner = false;
            await provider.ReleaseAsync(mayReconnect).NoContext();
        }
    }

    /// <summary>Checks which of these objects exist, regardless of who owns the lock.</summary>
    public async Task<BitArray> FindObjectsAsync(long first, int count)
    {
        if (_isOwner && !isShared && Objects.IsLoaded(first) && Objects.IsLoaded(first + count - 1))
        {
            return new BitArray([.. Enumerable.Range(0, count).Select(i => Objects.MayExist(first + i))]);
        }

        return await provider.FindObjectsAsync(GetObjectNames(first, count)).NoContext();
    }

    /// <summary>
    /// Queries which objects of a chunk currently exist. In a shared volume, other clients create and remove them at any time.
    /// </summary>
    private async Task<ObjectBitmap> QueryObjectMapChunkAsync(long chunkStart)
    {
        ObjectBitmap objects = new();
        objects.LoadChunk(ObjectBitmap.GetChunkIndex(chunkStart),
            await QueryWithRetryAsync(GetChunkObjectNames(chunkStart), provider.FindObjectsAsync).NoContext());
        return objects;
    }

    private bool IsRangeLoaded(long first, long last)
    {
        for (int chunk = ObjectBitmap.GetChunkIndex(first); chunk <= ObjectBitmap.GetChunkIndex(last); chunk++)
        {
            if (!Objects.IsLoaded((long)chunk * ObjectBitmap.ChunkObjects))
            {
                return false;
            }
        }

        return true;
    }

    private async Task AcquireAsync(long first, long last, Func<NamespaceState, string?>? getRefusalReason)
    {
        await _acquireGate.WaitAsync(_closing.Token).NoContext();
        try
        {
            for (int chunk = ObjectBitmap.GetChunkIndex(first); chunk <= ObjectBitmap.GetChunkIndex(last); chunk++)
            {
                if (Lost.IsCompleted)
                {
                    throw new VolumeLockException("the volume has been taken over by another process");
                }

                long start = (long)chunk * ObjectBitmap.ChunkObjects;
                if (_isOwner && (isShared || Objects.IsLoaded(start)))
                {
                    continue;
                }

                // The lock is acquired only once. If it has just been lost, it stays with its new owner.
                string[] names = isShared ? [] : GetChunkObjectNames(start);
                (Epoch since, BitArray exist) = _wasOwner
                    ? (AcquiredEpoch, await QueryWithRetryAsync(names, provider.FindObjectsAsync).NoContext())
                    : await QueryWithRetryAsync(names, n => provider.AcquireAsync(n, getRefusalReason)).NoContext();
                if (!isShared)
                {
                    Objects.LoadChunk(chunk, exist);
                }

                if (!_wasOwner)
                {
                    AcquiredEpoch = since;
                    _isOwner = _wasOwner = true;
                    _ = WatchForTakeoverAsync();
                }
            }
        }
        finally
        {
            _acquireGate.Release();
        }
    }

    /// <summary>Queries the cluster, retrying for as long as the error is retryable.</summary>
    private async Task<T> QueryWithRetryAsync<T>(IReadOnlyList<string> names, Func<IReadOnlyList<string>, Task<T>> query)
    {
        while (true)
        {
            try
            {
                return await query(names).NoContext();
            }
            catch (CairnException error) when (RetryPolicy.IsRetryable(error))
            {
                await retryPolicy.WaitAsync(error).NoContext();
            }
        }
    }

    private async Task WatchForTakeoverAsync()
    {
        try
        {
            await provider.WaitUntilLostAsync(AcquiredEpoch, _closing.Token).NoContext();
            MarkLost();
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

    private string[] GetChunkObjectNames(long chunkStart) =>
        GetObjectNames(chunkStart, (int)Math.Clamp(countObjects() - chunkStart, 0, ObjectBitmap.ChunkObjects));

    private static string[] GetObjectNames(long first, int count) =>
        [.. Enumerable.Range(0, count).Select(i => VolumeNames.GetObjectName(first + i))];
}
