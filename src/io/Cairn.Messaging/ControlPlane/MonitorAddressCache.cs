using Cairn.Configuration;
using Cairn.Maps.Monitors;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// Remembers the current monitors between runs of a client, because all monitors in <c>mon_host</c> may be replaced
/// over time. The file is only a hint: each monitor must still authenticate, and a client that cannot read or write the
/// file uses <c>mon_host</c> alone.
/// </summary>
/// <remarks>
/// The file's first line is the <c>mon_host</c> that it extends. Editing that option discards the hint, which may name
/// a monitor that the administrator no longer trusts.
/// </remarks>
/// <param name="directories">The directories to read. Only the first one is written.</param>
public sealed class MonitorAddressCache(
    Guid fsid,
    IReadOnlyList<HostPort> configured,
    IReadOnlyList<string> directories
)
{
    /// <summary>The directory that root writes and all users read.</summary>
    private const string SystemDirectory = "/var/cache/cairn";

    private readonly string _header = string.Join(',', configured);
    private uint _savedVersion;

    /// <summary>
    /// Whether addresses are remembered. They are not if the caller has chosen the monitors instead of using a file's.
    /// </summary>
    public bool IsEnabled => directories.Count > 0;

    public static MonitorAddressCache For(CairnConfig config) =>
        new(config.Fsid, config.MonitorHosts, ChooseDirectories(config));

    /// <summary>Returns the configured addresses, followed by the remembered ones.</summary>
    public IReadOnlyList<HostPort> GetAddresses() => [.. configured.Union(directories.SelectMany(Read))];

    /// <summary>Remembers the monitors that are not in <c>mon_host</c>. A failure to write is ignored.</summary>
    public void Save(MonitorMap monitors)
    {
        if (!IsEnabled || monitors.Version <= _savedVersion)
        {
            return;
        }

        _savedVersion = monitors.Version;

        // Addresses are read from several directories, but are written only to the first.
        string directory = directories[0];
        IEnumerable<HostPort> members = monitors.Members.Select(static m => HostPort.Parse(m.Address));
        HostPort[] added = [.. members.Except(configured)];
        bool isFileUpToDate = added.SequenceEqual(Read(directory));
        if (isFileUpToDate)
        {
            return;
        }

        try
        {
            Write(directory, added);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The file system may be read-only or full.
        }
    }

    private static IReadOnlyList<string> ChooseDirectories(CairnConfig config)
    {
        // The origin of an option that is set in the file has the form FILE:LINE.
        string origin = config.GetOrigin("mon_host");
        bool isFromFile = config.Path is not null && origin.StartsWith(config.Path, StringComparison.Ordinal);
        if (!isFromFile)
        {
            return [];
        }

        string? own = GetDirectory("STATE_DIRECTORY", "") ?? GetDirectory("XDG_STATE_HOME", "cairn");
        if (own is null && !Environment.IsPrivilegedProcess)
        {
            own = GetDirectory("HOME", ".local/state/cairn");
        }

        return own is null ? [SystemDirectory] : [own, SystemDirectory];
    }

    /// <summary>Returns a subdirectory of the first directory that an environment variable lists.</summary>
    /// <returns>Null if the variable is not set or does not start with an absolute path.</returns>
    private static string? GetDirectory(string variable, string subdirectory)
    {
        string? value = Environment.GetEnvironmentVariable(variable);
        if (value is null || !value.StartsWith('/'))
        {
            return null;
        }

        string first = value.Split(':')[0];
        return Path.Combine(first, subdirectory);
    }

    private string GetPath(string directory) => Path.Combine(directory, $"mon_addrs.{fsid}");

    /// <summary>
    /// Reads the monitor addresses that an earlier session saved. The file's first line is the <c>mon_host</c> setting
    /// (the configured addresses) of that session, and its second line lists the saved addresses.
    /// </summary>
    /// <returns>The addresses, or none if the file is missing or invalid, or is for another <c>mon_host</c>.</returns>
    private IReadOnlyList<HostPort> Read(string directory)
    {
        try
        {
            string path = GetPath(directory);
            if (!File.Exists(path))
            {
                return [];
            }

            // The header is the current mon_host. Addresses saved under another one may no longer be trusted.
            string[] lines = File.ReadAllLines(path);
            if (lines.Length != 2 || lines[0] != _header)
            {
                return [];
            }

            return HostPort.ParseList(lines[1]);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or FormatException)
        {
            return [];
        }
    }

    /// <summary>Replaces the file atomically.</summary>
    private void Write(string directory, HostPort[] addresses)
    {
        string path = GetPath(directory);
        string temporaryPath = $"{path}.{Path.GetRandomFileName()}";
        Directory.CreateDirectory(directory);
        try
        {
            File.WriteAllLines(temporaryPath, [_header, string.Join(',', addresses)]);
            File.Move(temporaryPath, path, overwrite: true);
        }
        finally
        {
            File.Delete(temporaryPath);
        }
    }
}
