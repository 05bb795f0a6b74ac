namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>
/// A device other than a socket, such as a disk, that an <see cref="EventLoop"/> drives. All calls are made on the
/// loop's thread.
/// </summary>
public interface ILoopEventSource
{
    /// <summary>
    /// A file descriptor that is readable while <see cref="ProcessCompletions"/> has completions to process.
    /// </summary>
    int Descriptor { get; }

    /// <summary>Binds the device to the calling thread, which is now the loop's thread.</summary>
    void AttachToCurrentThread();

    /// <summary>Submits the requests that were queued during this iteration.</summary>
    void Submit();

    /// <summary>Processes the device's completions.</summary>
    void ProcessCompletions();
}
