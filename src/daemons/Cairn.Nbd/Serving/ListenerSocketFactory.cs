using System.Net;
using System.Net.Sockets;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Linux;

namespace Cairn.Nbd.Serving;

/// <summary>Provides the listening sockets, either inherited from systemd or created from the command line.</summary>
internal static class ListenerSocketFactory
{
    /// <summary>Only the owner and the group may connect, subject to the directory's permissions.</summary>
    public const UnixFileMode OwnerAndGroup =
        UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.GroupRead | UnixFileMode.GroupWrite;

    private const int FirstDescriptor = 3;
    private const int Backlog = 1024;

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

    /// <summary>Listens on a Unix socket. A stale socket left by a dead process is replaced.</summary>
    /// <exception cref="IOException">The socket cannot be created or is in use.</exception>
    /// <exception cref="ConfigException">The path is another kind of file.</exception>
    public static Socket ListenUnix(string path) => ListenUnix(path, SocketType.Stream, OwnerAndGroup);

    /// <inheritdoc cref="ListenUnix(string)"/>
    public static Socket ListenUnix(string path, SocketType type, UnixFileMode mode)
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

        Socket socket = new(AddressFamily.Unix, type, ProtocolType.Unspecified);
        return BindAndListen(socket, new PersistentUnixEndPoint(path, mode));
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

    /// <summary>Binds a socket and starts listening on it. After a socket error, the socket is disposed.</summary>
    private static Socket BindAndListen(Socket socket, EndPoint address)
    {
        try
        {
            socket.Bind(address);
            if (address is PersistentUnixEndPoint file)
            {
                // Nobody can connect yet.
                File.SetUnixFileMode(path: $"{address}", file.Mode);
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
    private sealed class PersistentUnixEndPoint(string path, UnixFileMode mode) : EndPoint
    {
        private readonly UnixDomainSocketEndPoint _address = new(path);

        public UnixFileMode Mode => mode;

        public override AddressFamily AddressFamily => AddressFamily.Unix;

        public override SocketAddress Serialize() => _address.Serialize();

        public override EndPoint Create(SocketAddress socketAddress) => _address.Create(socketAddress);

        public override string ToString() => _address.ToString();
    }
}
