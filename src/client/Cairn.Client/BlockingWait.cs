namespace Cairn.Client;

/// <summary>Extension methods that block a thread until an operation completes.</summary>
/// <remarks>
/// This works like <c>GetAwaiter().GetResult()</c> but uses less CPU, because it does not spin before sleeping: no
/// write completes within the spin. This applies only to dedicated threads. A thread-pool thread waits in the usual
/// way, because the pool must detect that it is blocked in order to inject another thread.
/// </remarks>
public static class BlockingWait
{
    /// <summary>Blocks the calling thread until the operation completes.</summary>
    /// <exception cref="CairnException">The operation failed. The exception type indicates the cause.</exception>
    public static T WaitForResult<T>(this Task<T> operation)
    {
        SleepIfDedicatedThread(operation);
        return operation.GetAwaiter().GetResult();
    }

    /// <inheritdoc cref="WaitForResult{T}(Task{T})"/>
    public static T WaitForResult<T>(this ValueTask<T> operation) => operation.AsTask().WaitForResult();

    /// <inheritdoc cref="WaitForResult{T}(Task{T})"/>
    public static void WaitForResult(this Task operation)
    {
        SleepIfDedicatedThread(operation);
        operation.GetAwaiter().GetResult();
    }

    /// <summary>Sleeps until the operation completes. On a thread-pool thread, it returns at once.</summary>
    private static void SleepIfDedicatedThread(Task operation)
    {
        if (operation.IsCompleted || Thread.CurrentThread.IsThreadPoolThread)
        {
            return;
        }

        ThreadSemaphore semaphore = ThreadSemaphore.Current;
        operation.NoContext().GetAwaiter().UnsafeOnCompleted(semaphore.Open);
        semaphore.Wait();
    }
}
