using System.Globalization;
using System.Net.Sockets;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Names the process at the other end of a Unix socket. Its start time distinguishes it from others that have had its
/// ID, so a virtual machine that reconnects has the same name, and one that has been restarted has a new one.
/// </summary>
/// <remarks>Sources: <c>unix(7)</c> on SO_PEERCRED, and <c>proc_pid_stat(5)</c>.</remarks>
internal static class ClientProcess
{
    private const int SocketLevel = 1;
    private const int PeerCredentials = 17;
    private const int CredentialBytes = 12;
    private const int StartField = 19; // Counted from after the command name, which may contain any character.

    /// <summary>Returns the process and user at the other end of a Unix socket.</summary>
    public static (int Process, uint User) GetCredentials(Socket connection)
    {
        Span<byte> credentials = stackalloc byte[CredentialBytes];
        connection.GetRawSocketOption(SocketLevel, PeerCredentials, credentials);
        return (BitConverter.ToInt32(credentials), BitConverter.ToUInt32(credentials[sizeof(int)..]));
    }

    /// <returns>The name, such as "pid 812/5319", or null if the process has exited or is not visible.</returns>
    public static string? FindName(int process)
    {
        try
        {
            string stat = File.ReadAllText($"/proc/{process}/stat");
            string[] fields = stat[(stat.LastIndexOf(')') + 2)..].Split(' ');
            return $"pid {process}/{fields[StartField]}";
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    /// <summary>Whether the process with a name from <see cref="FindName"/> may still be running.</summary>
    public static bool IsRunning(string name)
    {
        string? id = name.Split(' ', '/').ElementAtOrDefault(1);
        if (!int.TryParse(id, CultureInfo.InvariantCulture, out int process))
        {
            return false;
        }

        // Reading the file also fails if this process is out of file descriptors, which must not count as an exit.
        string? currentName = FindName(process);
        return currentName is null ? Directory.Exists($"/proc/{process}") : currentName == name;
    }
}
