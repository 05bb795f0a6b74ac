using System.Runtime.CompilerServices;

namespace Cairn.Messaging;

/// <summary>The synchronization context of a simulator, which runs all continuations of the client libraries on one thread.</summary>
public abstract class SimulationContext : SynchronizationContext;

/// <summary>
/// Configures the awaits of the client libraries. They never resume on an application's synchronization context, which may be blocked
/// waiting for them. The only context that they return to is a <see cref="SimulationContext"/>.
/// </summary>
public static class TaskContextExtensions
{
    private static bool IsSimulated => SynchronizationContext.Current is SimulationContext;

    public static ConfiguredTaskAwaitable NoContext(this Task task, ConfigureAwaitOptions options = ConfigureAwaitOptions.None) =>
        task.ConfigureAwait(IsSimulated ? options | ConfigureAwaitOptions.ContinueOnCapturedContext : options);

    public static ConfiguredTaskAwaitable<T> NoContext<T>(this Task<T> task) => task.ConfigureAwait(IsSimulated);

    public static ConfiguredValueTaskAwaitable NoContext(this ValueTask task) => task.ConfigureAwait(IsSimulated);

    public static ConfiguredValueTaskAwaitable<T> NoContext<T>(this ValueTask<T> task) => task.ConfigureAwait(IsSimulated);

    public static ConfiguredCancelableAsyncEnumerable<T> NoContext<T>(this IAsyncEnumerable<T> items) => items.ConfigureAwait(IsSimulated);

    public static ConfiguredAsyncDisposable NoContext(this IAsyncDisposable disposable) => disposable.ConfigureAwait(IsSimulated);
}
