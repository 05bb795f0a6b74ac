namespace Cairn.Buckets;

/// <summary>
/// Gives each caller the result of a run of some work that has started after the call. Runs never overlap, and all
/// callers that arrive during one run share the next.
/// </summary>
internal sealed class SharedRun<T>(Func<Task<T>> work)
{
    /// <summary>Makes an await ignore the outcome of its task, and yield even if that task has already ended.</summary>
    private const ConfigureAwaitOptions IgnoreFailureAndYield =
        ConfigureAwaitOptions.SuppressThrowing
        | ConfigureAwaitOptions.ForceYielding
        | ConfigureAwaitOptions.ContinueOnCapturedContext;

    private readonly Lock _gate = new();

    /// <summary>The last run that has started. It may miss the changes that a new caller must see.</summary>
    private Task<T>? _running;

    /// <summary>The run that waits for the running one. It has read nothing yet, so new callers can share it.</summary>
    private Task<T>? _queued;

    public Task<T> RunAsync()
    {
        lock (_gate)
        {
            _queued ??= RunAfterAsync(_running ?? Task.CompletedTask);
            return _queued;
        }
    }

    private async Task<T> RunAfterAsync(Task previous)
    {
        // Yielding lets RunAsync store this task as the queued run, which callers share until it starts.
        await previous.ConfigureAwait(IgnoreFailureAndYield);
        lock (_gate)
        {
            _running = _queued;
            _queued = null;
        }

        return await work();
    }
}
