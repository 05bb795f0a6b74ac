using System.Globalization;
using System.Net;
using System.Net.Sockets;

namespace Cairn.Nbd.Serving;

/// <summary>
/// A process on this host. The start time, relative to system boot, distinguishes it from others that have had its ID.
/// </summary>
internal readonly record struct ProcessIdentity(int Id, TimeSpan StartTime)
{
    public bool IsRunning => ClientProcess.Identify(Id) == this;
}

/// <summary>
/// Identifies the process at the other end of a local connection. Its start time shows whether it can have used a
/// volume before. A newly started virtual machine has no stale state, but one that reconnects may.
/// </summary>
/// <remarks>
/// Sources: <c>unix(7)</c> on SO_PEERCRED, <c>proc_pid_stat(5)</c>, <c>proc_net(5)</c>. All times are relative to
/// system boot.
/// </remarks>
internal static class ClientProcess
{
    private const int SocketLevel = 1;
    private const int PeerCredentials = 17;
    private const int CredentialBytes = 12;
    private const int TicksPerSecond = 100; // The unit that /proc reports, regardless of the kernel's tick rate.
    private const int StartField = 19; // Counted from after the command name, which may contain any character.

    public static TimeSpan Uptime =>
        TimeSpan.FromSeconds(
            double.Parse(
                File.ReadAllText("/proc/uptime").Split(' ')[0],
                NumberStyles.AllowDecimalPoint,
                CultureInfo.InvariantCulture
            )
        );

    /// <summary>The start time of this process.</summary>
    public static TimeSpan OwnStartTime { get; } = FindStartTime(Environment.ProcessId) ?? Uptime;

    /// <summary>Returns the process and user at the other end of a Unix socket.</summary>
    public static (int Process, uint User) GetCredentials(Socket connection)
    {
        Span<byte> credentials = stackalloc byte[CredentialBytes];
        connection.GetRawSocketOption(SocketLevel, PeerCredentials, credentials);
        return (BitConverter.ToInt32(credentials), BitConverter.ToUInt32(credentials[sizeof(int)..]));
    }

    /// <returns>Null if the process has exited or is not visible to this one.</returns>
    public static ProcessIdentity? Identify(int process) =>
        FindStartTime(process) is { } start ? new(process, start) : null;

    /// <summary>
    /// Finds the start time of the process at the other end of a Unix socket or a loopback TCP connection.
    /// </summary>
    /// <returns>The start time, or null if the process is on another host or is not visible to this one.</returns>
    public static TimeSpan? FindStartTime(Socket connection)
    {
        try
        {
            if (connection.LocalEndPoint is IPEndPoint local)
            {
                return FindTcpPeerStartTime(connection, local.Port);
            }

            return FindStartTime(GetCredentials(connection).Process);
        }
        catch (Exception e)
            when (e is SocketException or ObjectDisposedException or IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    /// <returns>The start time of the peer's process, or null if it is not found on this host.</returns>
    private static TimeSpan? FindTcpPeerStartTime(Socket connection, int localPort)
    {
        if (connection.RemoteEndPoint is not IPEndPoint remote || !IPAddress.IsLoopback(remote.Address))
        {
            return null;
        }

        // TCP does not report the peer's process, so /proc is searched for the process that has the peer's socket.
        string? inode = FindSocketInode(remote.Port, localPort);
        return inode is null ? null : FindSocketOwnerStartTime($"socket:[{inode}]");
    }

    private static TimeSpan? FindStartTime(int process)
    {
        try
        {
            string stat = File.ReadAllText($"/proc/{process}/stat");
            long ticks = long.Parse(
                stat[(stat.LastIndexOf(')') + 2)..].Split(' ')[StartField],
                CultureInfo.InvariantCulture
            );
            return TimeSpan.FromSeconds((double)ticks / TicksPerSecond);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null; // The process has exited or is in another container.
        }
    }

    /// <summary>Finds the inode number of the client's socket.</summary>
    private static string? FindSocketInode(int port, int peerPort) =>
        new[] { "/proc/net/tcp", "/proc/net/tcp6" }
            .Where(File.Exists)
            .SelectMany(File.ReadLines)
            .Skip(1)
            .Select(static line => line.Split(' ', StringSplitOptions.RemoveEmptyEntries))
            .Where(fields =>
                fields[1].EndsWith($":{port:X4}", StringComparison.Ordinal)
                && fields[2].EndsWith($":{peerPort:X4}", StringComparison.Ordinal)
            )
            .Select(static fields => fields[9])
            .FirstOrDefault();

    /// <summary>
    /// If several processes have the socket open, the oldest is used: it created the socket, and the others inherited
    /// it.
    /// </summary>
    private static TimeSpan? FindSocketOwnerStartTime(string socket) =>
        Directory
            .EnumerateDirectories("/proc")
            .Select(static directory =>
                int.TryParse(Path.GetFileName(directory), CultureInfo.InvariantCulture, out int process) ? process : 0
            )
            .Where(process => process > 0 && HasSocket(process, socket))
            .Select(FindStartTime)
            .Min();

    private static bool HasSocket(int process, string socket)
    {
        try
        {
            return Directory.EnumerateFiles($"/proc/{process}/fd").Any(file => new FileInfo(file).LinkTarget == socket);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    }
}
