using Cairn.Store.Engine;

namespace Cairn.Store.Reading;

/// <summary>
/// Protects what reads use after they have released the store's lock. A read pins its segments, so that their slots are
/// not reused. A read on a ring or on the thread pool also counts as in flight, so that closing the store waits for it.
/// </summary>
internal sealed class DiskReadTracker(EngineContext engine)
{
    private readonly TaskCompletionSource _drained = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Whether the store is closing. The caller holds the lock.</summary>
    public bool IsStopping { get; private set; }

    /// <summary>Whether the store is closing and no longer waits for any read. The caller holds the lock.</summary>
    public bool IsDrained => IsStopping && engine.ReadsInFlight == 0;

    /// <summary>Completes when no read is using the store's memory.</summary>
    public Task StopAsync()
    {
        lock (engine.StoreLock)
        {
            IsStopping = true;
            return engine.ReadsInFlight == 0 ? Task.CompletedTask : _drained.Task;
        }
    }

    /// <summary>Counts a read as in flight until <see cref="OnReadCompleted"/>. The caller holds the lock.</summary>
    public void RegisterRead() => engine.ReadsInFlight++;

    /// <summary>Takes the lock, and counts a read as in flight unless the store is closing.</summary>
    /// <returns>False if the store is closing and would not wait for the read.</returns>
    public bool TryRegisterRingRead()
    {
        using (engine.StoreLock.Enter())
        {
            if (IsStopping)
            {
                return false;
            }

            RegisterRead();
            return true;
        }
    }

    /// <summary>Takes the lock, and ends a read that was registered.</summary>
    public void OnReadCompleted()
    {
        using (engine.StoreLock.Enter())
        {
            engine.ReadsInFlight--;
            if (IsDrained)
            {
                _drained.SetResult();
            }
        }
    }

    /// <summary>
    /// Keeps the segments of the pieces from being reused. The caller has held the lock since it looked up the pieces.
    /// </summary>
    public static void PinSegments(List<ExtentRead> pieces)
    {
        foreach (ExtentRead piece in pieces)
        {
            piece.Segment.Pins++;
        }
    }

    /// <summary>Takes the lock, and releases the pins of <see cref="PinSegments"/>.</summary>
    public void UnpinSegments(List<ExtentRead> pieces)
    {
        using (engine.StoreLock.Enter())
        {
            foreach (ExtentRead piece in pieces)
            {
                piece.Segment.Pins--;
            }
        }
    }
}
