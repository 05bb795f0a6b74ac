using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Text;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Linux;

namespace Cairn.Nbd.Serving;

/// <summary>Provides the listening sockets, either inherited from systemd or created from the command line.</summary>
internal static class ListenerSocketFactory
{
    private const int FirstDescriptor = 3;
    private const int Backlog = 1024;
    private const string MachineIdPath = "/etc/machine-id";
    private const string NetworkPath = "/proc/self/ns/net";

    /// <summary>
    /// The size of <c>sun_path</c>. A longer address is hashed, because the monitors limit the length of an endpoint
    /// ID.
    /// </summary>
    private const int MaxAddressLength = 108;

    /// <summary>Returns the sockets from systemd socket activation, if there are any.</summary>
    /// <remarks>Source: systemd, <c>sd_listen_fds(3)</c>.</remarks>
    public static IReadOnlyList<Socket> GetSystemdSockets()
    {
        bool isForUs = Environment.GetEnvironmentVariable("LISTEN_PID") == $"{Environment.ProcessId}";
        if (!isForUs || !int.TryParse(Environment.GetEnvironmentVariable("LISTEN_FDS"), out int count))
        {
            return [];
        }

        List<Socket> sockets = [];
        foreach (int descriptor in Enumerable.Range(FirstDescriptor, count))
        {
            SafeSocketHandle handle = new(descriptor, ownsHandle: true);
            sockets.Add(new Socket(handle));
        }

        return sockets;
    }

    /// <summary>
    /// Returns a cluster-wide unique identifier of the address at which clients reach this server. The next server that
    /// listens there takes over its clients. While they are running, it keeps the identifier even if the host or the
    /// socket is now known by another name.
    /// </summary>
    /// <param name="entity">
    /// Distinguishes servers that have neither a socket nor a machine ID, as in the pods of different nodes.
    /// </param>
    public static string GetEndpointId(IReadOnlyList<Socket> listeners, string entity = "") =>
        FindInheritedEndpointId(listeners) ?? CreateEndpointId(listeners, entity);

    /// <summary>Listens on a Unix socket. A stale socket left by a dead process is replaced.</summary>
    /// <exception cref="IOException">The socket cannot be created or is in use.</exception>
    /// <exception cref="ConfigException">The path is another kind of file.</exception>
    public static Socket ListenUnix(string path)
    {
        if (File.Exists(path) && !FileStatus.IsSocket(path))
        {
            throw new ConfigException(
                ErrorCode.WrongFileType,
                $"cannot listen on {path}: the file exists and is not a socket"
            );
        }

        RemoveIfStale(path);
        if (File.Exists(path))
        {
            throw new IOException(
                $"cannot listen on {path}: another server is using this socket; choose another path with --socket"
            );
        }

        Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        return BindAndListen(socket, new PersistentUnixEndPoint(path));
    }

    /// <summary>Deletes the path only if it is a socket on which no process listens.</summary>
    public static void RemoveIfStale(string path)
    {
        // A blocking call would wait for a server whose backlog is full.
        using Socket probe = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified) { Blocking = false };
        try
        {
            probe.Connect(new UnixDomainSocketEndPoint(path));
        }
        catch (SocketException e)
        {
            // Other errors, such as a lack of permission, do not show that the server has exited.
            if (e.SocketErrorCode == SocketError.ConnectionRefused && FileStatus.IsSocket(path))
            {
                File.Delete(path);
            }
        }
    }

    /// <summary>
    /// Returns the socket to use if no address is specified. It is in a directory that other users cannot write to.
    /// </summary>
    /// <param name="getVariable">Returns an environment variable.</param>
    /// <exception cref="ConfigException">The user has no such directory.</exception>
    public static string GetDefaultPath(bool isRoot, Func<string, string?> getVariable)
    {
        if (isRoot)
        {
            // This is not the service's socket, because the service could then not start while this server runs.
            return "/run/cairn.sock";
        }

        string? runtimeDirectory = getVariable("XDG_RUNTIME_DIR");
        if (!string.IsNullOrEmpty(runtimeDirectory))
        {
            return Path.Combine(runtimeDirectory, "cairn.sock");
        }

        string? home = getVariable("HOME");
        if (!string.IsNullOrEmpty(home))
        {
            return Path.Combine(home, ".cairn.sock");
        }

        throw new ConfigException(
            ErrorCode.Usage,
            "cannot determine the default socket path: neither XDG_RUNTIME_DIR nor HOME is set; use --socket PATH"
        );
    }

    /// <exception cref="IOException">The address cannot be bound.</exception>
    public static async Task<Socket> ListenTcpAsync(HostPort address, CancellationToken cancellationToken)
    {
        IPEndPoint endPoint = await ListenAddress
            .ResolveAsync(address, "--listen", cancellationToken)
            .ConfigureAwait(false);
        Socket socket = new(endPoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.ReuseAddress, true);
        return BindAndListen(socket, endPoint);
    }

    /// <returns>
    /// The endpoint ID of the previous server, or null if there is none that this server can take over.
    /// </returns>
    private static string? FindInheritedEndpointId(IReadOnlyList<Socket> listeners)
    {
        foreach (Socket listener in listeners.Where(static socket => socket.AddressFamily == AddressFamily.Unix))
        {
            string path = $"{listener.LocalEndPoint}";
            string? id = ReconnectRegistry.FindEndpointId(path);

            // The previous server's other sockets may now belong to different servers, which must not have the same
            // identifier. Only the socket that the identifier names inherits it.
            if (id is not null && NamesSocket(id, path))
            {
                return id;
            }
        }

        return null;
    }

    private static bool NamesSocket(string endpointId, string path) =>
        endpointId.Split(' ', 4) is [_, _, _, string address] && FileStatus.IsSameFile(address, path);

    /// <summary>
    /// Creates an identifier from four fields: the host name, the machine ID, the network namespace, and the address of
    /// the first socket.
    /// </summary>
    private static string CreateEndpointId(IReadOnlyList<Socket> listeners, string entity)
    {
        // Cloned hosts, such as containers, may have the same name.
        string machine = File.Exists(MachineIdPath) ? File.ReadAllText(MachineIdPath).Trim() : "";
        EndPoint? endPoint = listeners.Select(static socket => socket.LocalEndPoint).FirstOrDefault();

        // Each network namespace has its own loopback interface.
        string? network = endPoint is IPEndPoint ? new FileInfo(NetworkPath).LinkTarget : "";

        string address = FormatAddressField(endPoint);

        // Without a machine ID and a socket, as in a pod, the entity's name distinguishes the servers.
        if (machine.Length == 0 && address.Length == 0)
        {
            machine = entity;
        }

        return $"{Environment.MachineName} {machine} {network} {address}";
    }

    /// <summary>Returns a socket's address or absolute path, or its hash if it is too long.</summary>
    private static string FormatAddressField(EndPoint? endPoint)
    {
        bool isUnixSocket = endPoint is not (null or IPEndPoint);
        string address = isUnixSocket ? Path.GetFullPath($"{endPoint}") : $"{endPoint}";
        if (address.Length <= MaxAddressLength)
        {
            return address;
        }

        byte[] hash = SHA256.HashData(Encoding.UTF8.GetBytes(address));
        return Convert.ToHexString(hash);
    }

    /// <summary>Binds a socket and starts listening on it. After a socket error, the socket is disposed.</summary>
    private static Socket BindAndListen(Socket socket, EndPoint address)
    {
        try
        {
            socket.Bind(address);
            if (address is PersistentUnixEndPoint)
            {
                // Only the owner and the group may use the volumes, subject to the directory's permissions. Nobody can
                // connect yet.
                File.SetUnixFileMode(
                    path: $"{address}",
                    UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.GroupRead | UnixFileMode.GroupWrite
                );
            }

            socket.Listen(Backlog);
            return socket;
        }
        catch (SocketException e)
        {
            socket.Dispose();
            throw new IOException($"cannot listen on {address}: {e.Message}", e);
        }
    }

    /// <summary>
    /// A socket that is bound to a <see cref="UnixDomainSocketEndPoint"/> deletes the path when it is disposed,
    /// whatever is there by then. One that is bound to this wrapper does not.
    /// </summary>
    private sealed class PersistentUnixEndPoint(string path) : EndPoint
    {
        private readonly UnixDomainSocketEndPoint _address = new(path);

        public override AddressFamily AddressFamily => AddressFamily.Unix;

        public override SocketAddress Serialize() => _address.Serialize();

        public override EndPoint Create(SocketAddress socketAddress) => _address.Create(socketAddress);

        public override string ToString() => _address.ToString();
    }
}
