using System.Net.Sockets;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Devices;

/// <summary>
/// The kernel's nbd driver and its devices, each identified by its number N in <c>/dev/nbdN</c>. Calls may block for a
/// long time. Tests implement this without a kernel.
/// </summary>
internal interface INbdDriver
{
    /// <summary>Returns the backend string of each device in use, regardless of which process created it.</summary>
    /// <exception cref="IOException">This process has too many open files.</exception>
    IReadOnlyDictionary<int, string> ListDevices();

    /// <summary>Creates a device that is served through the socket. Requests may arrive before this returns.</summary>
    /// <param name="socket">
    /// The socket, which the caller still owns. The kernel starts in the transmission phase, without a handshake.
    /// </param>
    /// <exception cref="IOException">The kernel rejected the request.</exception>
    int Connect(NbdDeviceConfig setup, Socket socket);

    /// <summary>
    /// Gives a device a new socket. If its previous socket is still alive, the kernel closes the new one immediately.
    /// </summary>
    /// <inheritdoc cref="Connect" path="/exception"/>
    void Reconnect(int device, string backend, Socket socket);

    /// <inheritdoc cref="Connect" path="/exception"/>
    void Resize(int device, string backend, long size);

    /// <summary>Disconnects a device. Its pending and future requests fail.</summary>
    /// <inheritdoc cref="Connect" path="/exception"/>
    void Disconnect(int device);

    /// <summary>Opens a device exclusively, so that it cannot be mounted.</summary>
    /// <param name="flush">Whether to flush the kernel's dirty data first.</param>
    /// <returns>The claim, which the caller disposes, or null if the device is in use.</returns>
    SafeFileHandle? OpenExclusive(int device, bool flush);

    /// <summary>Drops the clean pages that the kernel has cached for a device. It does not wait for any I/O.</summary>
    /// <inheritdoc cref="Connect" path="/exception"/>
    void DropCache(int device);
}
