using System.Globalization;
using System.Net;
using System.Net.Sockets;

namespace Cairn.Nbd.Serving;

/// <summary>
/// The process at the other end of a local connection. Its start time tells whether it can have used a volume before. A newly started
/// virtual machine has no stale state, but one that reconnects may.
/// </summary>
/// <remarks>
/// Sources: <c>unix(7)</c> on SO_PEERCRED, <c>proc_pid_stat(5)</c>, <c>proc_net(5)</c>. All times are counted from the machine's start.
/// </remarks>
internal static class ClientProcess
{
    private const int SocketLevel = 1;
    private const int PeerCredentials = 17;
    private const int CredentialBytes = 12;
    private const int TicksPerSecond = 100; // The unit that /proc reports, whatever the kernel's own tick is.
    private const int StartField = 19; // Counted from after the program's name, which may contain any character.

    public static TimeSpan Now => TimeSpan.FromSeconds(
        double.Parse(File.ReadAllText("/proc/uptime").Split(' ')[0], NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture));

    /// <summary>When this process began.</summary>
    public static TimeSpan OwnStart { get; } = FindStart(Environment.ProcessId) ?? Now;

    /// <returns>Null: it runs elsewhere, or we may not know.</returns>
    public static TimeSpan? FindStart(Socket connection)
    {
        try
        {
            if (connection.LocalEndPoint is not IPEndPoint ours)
            {
                Span<byte> credentials = stackalloc byte[CredentialBytes];
                connection.GetRawSocketOption(SocketLevel, PeerCredentials, credentials);
                return FindStart(BitConverter.ToInt32(credentials));
            }

            return connection.RemoteEndPoint is IPEndPoint theirs && IPAddress.IsLoopback(theirs.Address)
                && FindInode(theirs.Port, ours.Port) is { } inode
                    ? FindStartOfOwner($"socket:[{inode}]")
                    : null;
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException or IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    private static TimeSpan? FindStart(int process)
    {
        try
        {
            string stat = File.ReadAllText($"/proc/{process}/stat");
            long ticks = long.Parse(stat[(stat.LastIndexOf(')') + 2)..].Split(' ')[StartField], CultureInfo.InvariantCulture);
            return TimeSpan.FromSeconds((double)ticks / TicksPerSecond);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null; // The process has ended, or is in another container.
        }
    }

    /// <summary>The number by which the kernel knows the client's socket.</summary>
    private static string? FindInode(int port, int peerPort) =>
        new[] { "/proc/net/tcp", "/proc/net/tcp6" }.Where(File.Exists).SelectMany(File.ReadLines).Skip(1)
            .Select(static line => line.Split(' ', StringSplitOptions.RemoveEmptyEntries))
            .Where(fields => fields[1].EndsWith($":{port:X4}", StringComparison.Ordinal)
                && fields[2].EndsWith($":{peerPort:X4}", StringComparison.Ordinal))
            .Select(static fields => fields[9])
            .FirstOrDefault();

    /// <summary>If several processes have the socket, the oldest counts: it created the socket, and the others inherited it.</summary>
    private static TimeSpan? FindStartOfOwner(string socket) =>
        Directory.EnumerateDirectories("/proc")
            .Select(static folder => int.TryParse(Path.GetFileName(folder), CultureInfo.InvariantCulture, out int process) ? process : 0)
            .Where(process => process > 0 && Has(process, socket))
            .Select(FindStart)
            .Min();

    private static bool Has(int process, string socket)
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
