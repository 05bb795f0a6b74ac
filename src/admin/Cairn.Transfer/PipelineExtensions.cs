namespace Cairn.Transfer;

/// <summary>Runs many requests concurrently and yields the results in request order.</summary>
internal static class PipelineExtensions
{
    /// <summary>
    /// Starts a request for each item without waiting for the earlier ones, and yields the results in the order of the
    /// items.
    /// </summary>
    /// <param name="maxInFlight">The maximum number of concurrent requests, which also bounds memory use.</param>
    public static async IAsyncEnumerable<TResult> SelectPipelinedAsync<TItem, TResult>(
        this IAsyncEnumerable<TItem> items,
        int maxInFlight,
        Func<TItem, Task<TResult>> selector
    )
    {
        Queue<Task<TResult>> inFlight = new();
        await foreach (TItem item in items)
        {
            if (inFlight.Count == maxInFlight)
            {
                Task<TResult> oldest = inFlight.Dequeue();
                yield return await oldest;
            }

            inFlight.Enqueue(selector(item));
        }

        while (inFlight.TryDequeue(out Task<TResult>? next))
        {
            yield return await next;
        }
    }
}
