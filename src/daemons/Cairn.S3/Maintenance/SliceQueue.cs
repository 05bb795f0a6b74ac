namespace Cairn.S3.Maintenance;

/// <summary>
/// Lets the jobs of many buckets take turns. A few slices run at once, and a job goes to the end of the queue after each
/// of its slices. A slice that takes long, probably because it waits for an inactive PG, no longer counts as one of the
/// few. Thread-safe.
/// </summary>
internal sealed class SliceQueue(TimeProvider time) : IDisposable
{
    internal const int MaxActive = 4;

    /// <summary>This includes the slices that take long, and so bounds the memory and the load.</summary>
    private const int MaxStarted = 64;

    internal static readonly TimeSpan MaxTurn = TimeSpan.FromSeconds(2);

    private readonly SemaphoreSlim _started = new(MaxStarted);
    private readonly SemaphoreSlim _active = new(MaxActive);

    /// <summary>Runs the slices of a job, each in its turn, until one returns false or fails.</summary>
    public async Task RunAsync(Func<CancellationToken, Task<bool>> runSlice, CancellationToken token)
    {
        bool hasMore = true;
        while (hasMore)
        {
            await _started.WaitAsync(token);
            try
            {
                hasMore = await RunSliceAsync(runSlice, token);
            }
            finally
            {
                _started.Release();
            }
        }
    }

    public void Dispose()
    {
        _started.Dispose();
        _active.Dispose();
    }

    private async Task<bool> RunSliceAsync(Func<CancellationToken, Task<bool>> runSlice, CancellationToken token)
    {
        Task<bool> slice;
        await _active.WaitAsync(token);
        try
        {
            slice = runSlice(token);

            // SuppressThrowing requires the type Task, without a result. A failure of the slice is thrown below.
            Task turn = slice.WaitAsync(MaxTurn, time, token);
            await turn.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        finally
        {
            _active.Release();
        }

        return await slice;
    }
}
