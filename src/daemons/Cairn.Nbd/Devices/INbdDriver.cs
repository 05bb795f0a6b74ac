using System.Net.Sockets;

namespace Cairn.Nbd.Devices;

/// <summary>
/// The kernel's nbd driver and its devices, each known by its number N in <c>/dev/nbdN</c>. Calls may take long. Tests implement this
/// without a kernel.
/// </summary>
internal interface INbdDriver
{
    /// <summary>Returns the backend text of each device in use, whoever created it.</summary>
    /// <exception cref="IOException">This process has too many files open.</exception>
    IReadOnlyDictionary<int, string> FindAll();

    /// <summary>Creates a device that is served through the socket. Requests may arrive before this returns.</summary>
    /// <param name="socket">The caller still owns the socket. The kernel starts with requests, without a handshake.</param>
    /// <exception cref="IOException">The kernel refuses.</exception>
    int Connect(DeviceSetup setup, Socket socket);

    /// <summary>Gives a device a new socket. If its last one is still alive, the kernel closes the new one at once.</summary>
    /// <inheritdoc cref="Connect" path="/exception"/>
    void Reconnect(int device, string backend, Socket socket);

    /// <inheritdoc cref="Connect" path="/exception"/>
    void Resize(int device, string backend, long size);

    /// <summary>Disconnects a device. Its pending and future requests fail.</summary>
    /// <inheritdoc cref="Connect" path="/exception"/>
    void Disconnect(int device);

    /// <summary>Keeps others from mounting a device.</summary>
    /// <param name="writesRest">Whether to flush the kernel's unwritten data first.</param>
    /// <returns>The claim, which the caller disposes, or null if the device is in use.</returns>
    IDisposable? Claim(int device, bool writesRest);

    /// <summary>Has udev look at a device again.</summary>
    void Announce(int device);
}
