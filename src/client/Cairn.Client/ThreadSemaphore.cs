using System.Runtime.InteropServices;
using Cairn.Linux;

namespace Cairn.Client;

/// <summary>
/// Lets a thread sleep until another wakes it. It uses a POSIX semaphore, which costs two system calls. With .NET's own
/// events, a write took 50% more CPU and a read twice as much.
/// </summary>
internal sealed unsafe class ThreadSemaphore
{
    private const int MaxSemaphoreBytes = 64; // sem_t is 32 bytes on all known platforms.

    [ThreadStatic]
    private static ThreadSemaphore? ThreadInstance;

    private readonly void* _semaphore = NativeMemory.AllocZeroed(MaxSemaphoreBytes);

    private ThreadSemaphore()
    {
        _ = Libc.sem_init(_semaphore, 0, 0);
        Open = Post;
    }

    ~ThreadSemaphore() => NativeMemory.Free(_semaphore);

    /// <summary>The calling thread's semaphore, which is created on first use.</summary>
    public static ThreadSemaphore Current => ThreadInstance ??= new ThreadSemaphore();

    /// <summary>Wakes the thread once.</summary>
    public Action Open { get; }

    /// <summary>
    /// Blocks until <see cref="Open"/> is called. Only the thread that owns the semaphore calls this.
    /// </summary>
    public void Wait()
    {
        while (Libc.sem_wait(_semaphore) != 0)
        {
            // A signal interrupted the wait.
        }
    }

    private void Post()
    {
        _ = Libc.sem_post(_semaphore);
        GC.KeepAlive(this); // The waiting thread may already have woken up and exited.
    }
}
