using System.Runtime.CompilerServices;

namespace Cairn.Messaging;

/// <summary>
/// The synchronization context of a simulator, which runs all continuations of the client libraries on one thread.
/// </summary>
public abstract class SimulationContext : SynchronizationContext;

/// <summary>
/// Configures the awaits of the client libraries. They never resume on an application's synchronization context, which
/// may be blocked waiting for them. The only context that they return to is a <see cref="SimulationContext"/>.
/// </summary>
/// <remarks>
/// Code that runs in the simulator must not use the thread pool. That rules out <c>Task.Run</c>, <c>Parallel</c>,
/// <c>SemaphoreSlim</c> waits with a token or timeout, <c>AsTask</c> on a value task that completes asynchronously, and
/// <c>Append</c> and <c>Prepend</c> on asynchronous sequences. The other cases have replacements here.
/// </remarks>
public static class TaskContextExtensions
{
    private static bool IsSimulated => SynchronizationContext.Current is SimulationContext;

    public static ConfiguredTaskAwaitable NoContext(
        this Task task,
        ConfigureAwaitOptions options = ConfigureAwaitOptions.None
    ) => task.ConfigureAwait(IsSimulated ? options | ConfigureAwaitOptions.ContinueOnCapturedContext : options);

    public static ConfiguredTaskAwaitable<T> NoContext<T>(this Task<T> task) => task.ConfigureAwait(IsSimulated);

    public static ConfiguredValueTaskAwaitable NoContext(this ValueTask task) => task.ConfigureAwait(IsSimulated);

    public static ConfiguredValueTaskAwaitable<T> NoContext<T>(this ValueTask<T> task) =>
        task.ConfigureAwait(IsSimulated);

    public static ConfiguredCancelableAsyncEnumerable<T> NoContext<T>(this IAsyncEnumerable<T> items) =>
        items.ConfigureAwait(IsSimulated);

    public static ConfiguredAsyncDisposable NoContext(this IAsyncDisposable disposable) =>
        disposable.ConfigureAwait(IsSimulated);

    /// <summary>Replaces <see cref="Task.Yield"/>, which always resumes on the caller's context.</summary>
    public static ConfiguredTaskAwaitable YieldNoContext() =>
        Task.CompletedTask.NoContext(ConfigureAwaitOptions.ForceYielding);

    /// <summary>Queues work to the thread pool or, in a simulation, to the simulator's thread.</summary>
    public static void QueueNoContext(this IThreadPoolWorkItem work)
    {
        if (SynchronizationContext.Current is SimulationContext simulation)
        {
            simulation.Post(static state => ((IThreadPoolWorkItem)state!).Execute(), work);
        }
        else
        {
            ThreadPool.UnsafeQueueUserWorkItem(work, preferLocal: false);
        }
    }

    /// <summary>
    /// Replaces <see cref="CancellationTokenSource.CancelAsync"/>. In a simulation, the callbacks run in this call.
    /// </summary>
    public static ConfiguredTaskAwaitable CancelNoContext(this CancellationTokenSource source)
    {
        if (!IsSimulated)
        {
            return source.CancelAsync().NoContext();
        }

        source.Cancel();
        return Task.CompletedTask.NoContext();
    }

    /// <summary>
    /// Prepares a task that runs its continuations asynchronously for <c>WhenAll</c>, <c>WhenAny</c> or
    /// <c>WaitAsync</c>, which would complete on the thread pool. A <c>Task.Delay</c> that is canceled is such a task.
    /// Outside a simulation, it returns the same task.
    /// </summary>
    public static Task Combinable(this Task task) => IsSimulated ? RelayAsync(task) : task;

    private static async Task RelayAsync(Task task) => await task.NoContext();
}
