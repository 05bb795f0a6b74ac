namespace Cairn.Client;

/// <summary>Lets a thread block until an operation is done.</summary>
/// <remarks>
/// This works like <c>GetAwaiter().GetResult()</c> but uses less CPU, because it does not spin before it sleeps: no write finishes within
/// the spin. That only helps threads of your own. A thread of .NET's pool waits in the usual way, because the pool must know that it is
/// blocked in order to let another thread do its work.
/// </remarks>
public static class BlockingWait
{
    /// <summary>Blocks the calling thread until the operation is done.</summary>
    /// <exception cref="CairnException">The operation failed. The exception's type says how.</exception>
    public static T WaitForResult<T>(this Task<T> operation)
    {
        Wait(operation);
        return operation.GetAwaiter().GetResult();
    }

    /// <inheritdoc cref="WaitForResult{T}(Task{T})"/>
    public static T WaitForResult<T>(this ValueTask<T> operation) => operation.AsTask().WaitForResult();

    /// <inheritdoc cref="WaitForResult{T}(Task{T})"/>
    public static void WaitForResult(this Task operation)
    {
        Wait(operation);
        operation.GetAwaiter().GetResult();
    }

    private static void Wait(Task operation)
    {
        if (!operation.IsCompleted && !Thread.CurrentThread.IsThreadPoolThread)
        {
            ThreadGate gate = ThreadGate.OfThisThread;
            operation.ConfigureAwait(false).GetAwaiter().UnsafeOnCompleted(gate.Open);
            gate.Pass();
        }
    }
}
