namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>Something other than sockets that an <see cref="EventLoop"/> keeps going, such as a disk. Its thread makes all calls.</summary>
public interface ILoopDevice
{
    /// <summary>A file descriptor that is readable while <see cref="Complete"/> has something to do.</summary>
    int Descriptor { get; }

    /// <summary>The calling thread is the loop's from now on.</summary>
    void Attach();

    /// <summary>Starts what was asked of the device during this iteration.</summary>
    void Submit();

    /// <summary>Handles what the device has finished.</summary>
    void Complete();
}
