using System.Runtime.InteropServices;
using Cairn.Linux;

namespace Cairn.Client;

/// <summary>
/// Lets a thread sleep until another wakes it. It uses a semaphore of the C library, which costs two system calls. With .NET's own events a
/// write took 50% more CPU, and a read twice as much.
/// </summary>
internal sealed unsafe class ThreadGate
{
    private const int SemaphoreBytesMax = 64; // sem_t has 32 bytes on the platforms that we know.

    [ThreadStatic]
    private static ThreadGate? t_gate;

    private readonly void* _semaphore = NativeMemory.AllocZeroed(SemaphoreBytesMax);

    private ThreadGate()
    {
        _ = Libc.sem_init(_semaphore, 0, 0);
        Open = Post;
    }

    ~ThreadGate() => NativeMemory.Free(_semaphore);

    public static ThreadGate OfThisThread => t_gate ??= new ThreadGate();

    /// <summary>Lets the thread pass, once.</summary>
    public Action Open { get; }

    /// <summary>Blocks until the gate is opened. Only the gate's own thread calls this.</summary>
    public void Pass()
    {
        while (Libc.sem_wait(_semaphore) != 0)
        {
            // A signal interrupted the wait.
        }
    }

    private void Post()
    {
        _ = Libc.sem_post(_semaphore);
        GC.KeepAlive(this); // Its thread may have passed and ended.
    }
}
