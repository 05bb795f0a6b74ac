namespace Cairn.Volumes;

/// <summary>
/// Replaces <see cref="Parallel"/>, which uses the thread pool and therefore cannot run in the simulator.
/// </summary>
internal static class Concurrency
{
    /// <summary>
    /// Runs an action for each item, with a limited number in flight. All have completed when it returns or throws.
    /// </summary>
    public static async Task ForEachAsync<T>(
        IAsyncEnumerable<T> items,
        int limit,
        Func<T, Task> action,
        CancellationToken cancellationToken = default
    )
    {
        Queue<Task> running = [];
        try
        {
            await foreach (T item in items.NoContext())
            {
                cancellationToken.ThrowIfCancellationRequested();
                Task started = action(item);
                running.Enqueue(started);

                // The oldest action is awaited to free a slot, or as soon as it has completed, to notice a failure
                // early.
                while (running.Count >= limit || IsOldestCompleted(running))
                {
                    Task oldest = running.Dequeue();
                    await oldest.NoContext();
                }
            }

            while (running.TryDequeue(out Task? next))
            {
                await next.NoContext();
            }
        }
        finally
        {
            // After a failure, the other actions must still end. Only the first error is reported.
            await Task.WhenAll(running).NoContext(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <inheritdoc cref="ForEachAsync{T}(IAsyncEnumerable{T}, int, Func{T, Task}, CancellationToken)"/>
    public static Task ForEachAsync<T>(
        IEnumerable<T> items,
        int limit,
        Func<T, Task> action,
        CancellationToken cancellationToken = default
    ) => ForEachAsync(items.ToAsyncEnumerable(), limit, action, cancellationToken);

    /// <summary>Cancels the wait for an operation, but not the operation.</summary>
    public static ValueTask WithCancellation(ValueTask operation, CancellationToken cancellationToken)
    {
        if (!cancellationToken.CanBeCanceled || operation.IsCompleted)
        {
            return operation;
        }

        return new ValueTask(operation.ToTask().WaitAsync(cancellationToken));
    }

    /// <inheritdoc cref="WithCancellation(ValueTask, CancellationToken)"/>
    public static ValueTask<int> WithCancellation(ValueTask<int> operation, CancellationToken cancellationToken)
    {
        if (!cancellationToken.CanBeCanceled || operation.IsCompleted)
        {
            return operation;
        }

        return new ValueTask<int>(operation.ToTask().WaitAsync(cancellationToken));
    }

    /// <summary>Replaces <see cref="ValueTask.AsTask"/>, whose task may complete on the thread pool.</summary>
    public static async Task ToTask(this ValueTask task) => await task.NoContext();

    /// <inheritdoc cref="ToTask(ValueTask)"/>
    public static async Task<T> ToTask<T>(this ValueTask<T> task) => await task.NoContext();

    private static bool IsOldestCompleted(Queue<Task> running) =>
        running.TryPeek(out Task? oldest) && oldest.IsCompleted;
}
