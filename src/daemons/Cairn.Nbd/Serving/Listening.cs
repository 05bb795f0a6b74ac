using System.Net;
using System.Net.Sockets;
using Cairn.Configuration;

namespace Cairn.Nbd.Serving;

/// <summary>The sockets that clients come to: those that systemd made, or those that were asked for.</summary>
internal static class Listening
{
    private const int FirstDescriptor = 3;
    private const int Backlog = 128;
    private const string MachineIdPath = "/etc/machine-id";
    private const string NetworkPath = "/proc/self/ns/net";

    /// <summary>The sockets from systemd's socket activation, if there are any.</summary>
    /// <remarks>Source: systemd, <c>sd_listen_fds(3)</c>.</remarks>
    public static IReadOnlyList<Socket> Inherited()
    {
        bool isForUs = Environment.GetEnvironmentVariable("LISTEN_PID") == $"{Environment.ProcessId}";
        return isForUs && int.TryParse(Environment.GetEnvironmentVariable("LISTEN_FDS"), out int count)
            ? [.. Enumerable.Range(FirstDescriptor, count).Select(static d => new Socket(new SafeSocketHandle(d, ownsHandle: true)))]
            : [];
    }

    /// <summary>
    /// Identifies where clients find this server, uniquely within the cluster. The next server that listens here takes over its clients.
    /// </summary>
    public static string PlaceOf(IReadOnlyList<Socket> listening)
    {
        // Hosts that were copied, such as containers, may have the same name.
        string machine = File.Exists(MachineIdPath) ? File.ReadAllText(MachineIdPath).Trim() : "";
        EndPoint? address = listening.Select(static s => s.LocalEndPoint).FirstOrDefault();
        // Each network namespace has a loopback of its own.
        string? network = address is IPEndPoint ? new FileInfo(NetworkPath).LinkTarget : "";
        return $"{Environment.MachineName} {machine} {network} {address}";
    }

    /// <summary>Listens on a Unix socket. A stale one from a dead process is replaced.</summary>
    /// <exception cref="IOException">It can't be made, or is in use.</exception>
    public static Socket AtPath(string path)
    {
        UnixDomainSocketEndPoint address = new(path);
        if (File.Exists(path))
        {
            using Socket probe = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
            try
            {
                probe.Connect(address);
                throw new IOException($"another server listens at {path}");
            }
            catch (SocketException)
            {
                File.Delete(path);
            }
        }

        Socket socket = Bind(new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified), address);
        // Only the owner and the group may use the volumes, and only if the folder lets them in.
        File.SetUnixFileMode(path, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.GroupRead | UnixFileMode.GroupWrite);
        return socket;
    }

    /// <exception cref="IOException">The address can't be listened on.</exception>
    public static async Task<Socket> AtAddressAsync(HostPort address, CancellationToken cancellationToken)
    {
        IPEndPoint endPoint = await address.ResolveAsync(cancellationToken).ConfigureAwait(false);
        Socket socket = new(endPoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.ReuseAddress, true);
        return Bind(socket, endPoint);
    }

    private static Socket Bind(Socket socket, EndPoint address)
    {
        try
        {
            socket.Bind(address);
            socket.Listen(Backlog);
            return socket;
        }
        catch (SocketException e)
        {
            socket.Dispose();
            throw new IOException($"can't listen on {address}: {e.Message}", e);
        }
    }
}
