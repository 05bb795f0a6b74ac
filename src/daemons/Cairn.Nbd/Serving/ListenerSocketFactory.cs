using System.Net;
using System.Net.Sockets;
using Cairn.Configuration;
using Cairn.Linux;

namespace Cairn.Nbd.Serving;

/// <summary>Provides the listening sockets, either inherited from systemd or created from the command line.</summary>
internal static class ListenerSocketFactory
{
    private const int FirstDescriptor = 3;
    private const int Backlog = 128;
    private const string MachineIdPath = "/etc/machine-id";
    private const string NetworkPath = "/proc/self/ns/net";

    /// <summary>Returns the sockets from systemd socket activation, if there are any.</summary>
    /// <remarks>Source: systemd, <c>sd_listen_fds(3)</c>.</remarks>
    public static IReadOnlyList<Socket> GetSystemdSockets()
    {
        bool isForUs = Environment.GetEnvironmentVariable("LISTEN_PID") == $"{Environment.ProcessId}";
        return isForUs && int.TryParse(Environment.GetEnvironmentVariable("LISTEN_FDS"), out int count)
            ? [.. Enumerable.Range(FirstDescriptor, count).Select(static d => new Socket(new SafeSocketHandle(d, ownsHandle: true)))]
            : [];
    }

    /// <summary>
    /// Returns a cluster-wide unique identifier of the address at which clients reach this server. The next server that listens there takes
    /// over its clients.
    /// </summary>
    public static string GetEndpointId(IReadOnlyList<Socket> listeners)
    {
        // Cloned hosts, such as containers, may have the same name.
        string machine = File.Exists(MachineIdPath) ? File.ReadAllText(MachineIdPath).Trim() : "";
        EndPoint? address = listeners.Select(static s => s.LocalEndPoint).FirstOrDefault();
        // Each network namespace has its own loopback interface.
        string? network = address is IPEndPoint ? new FileInfo(NetworkPath).LinkTarget : "";
        return $"{Environment.MachineName} {machine} {network} {address}";
    }

    /// <summary>Listens on a Unix socket. A stale socket left by a dead process is replaced.</summary>
    /// <exception cref="IOException">The socket cannot be created or is in use.</exception>
    /// <exception cref="ConfigException">The path is another kind of file.</exception>
    public static Socket ListenUnix(string path)
    {
        UnixDomainSocketEndPoint address = new(path);
        if (File.Exists(path))
        {
            if (!FileStatus.IsSocket(path))
            {
                throw new ConfigException(ErrorCode.WrongFileType, $"cannot listen on {path}: the file exists and is not a socket");
            }

            using Socket probe = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
            try
            {
                probe.Connect(address);
                throw new IOException($"another server is already listening on {path}");
            }
            catch (SocketException)
            {
                File.Delete(path);
            }
        }

        Socket socket = BindAndListen(new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified), address);
        // Only the owner and the group may use the volumes, subject to the directory's permissions.
        File.SetUnixFileMode(path, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.GroupRead | UnixFileMode.GroupWrite);
        return socket;
    }

    /// <exception cref="IOException">The address cannot be bound.</exception>
    public static async Task<Socket> ListenTcpAsync(HostPort address, CancellationToken cancellationToken)
    {
        IPEndPoint endPoint = await address.ResolveAsync(cancellationToken).ConfigureAwait(false);
        Socket socket = new(endPoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.ReuseAddress, true);
        return BindAndListen(socket, endPoint);
    }

    private static Socket BindAndListen(Socket socket, EndPoint address)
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
            throw new IOException($"cannot listen on {address}: {e.Message}", e);
        }
    }
}
