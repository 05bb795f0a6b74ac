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

    public static MonitorAddressCache For(CairnConfig config)
    {
        bool isFromFile =
            config.Path is { } path && config.GetOrigin("mon_host").StartsWith(path, StringComparison.Ordinal);
        string? own = GetDirectory("STATE_DIRECTORY", "")
            ?? GetDirectory("XDG_STATE_HOME", "cairn")
            ?? (Environment.IsPrivilegedProcess ? null : GetDirectory("HOME", ".local/state/cairn"));
        return new(
            config.Fsid,
            config.MonitorHosts,
            !isFromFile ? []
                : own is null ? [SystemDirectory]
                : [own, SystemDirectory]
        );
    }

    /// <summary>Returns the configured addresses, followed by the remembered ones.</summary>
    public IReadOnlyList<HostPort> GetAddresses() => [.. configured.Union(directories.SelectMany(Read))];

    public void Save(MonitorMap monitors)
    {
        if (!IsEnabled || monitors.Version <= _savedVersion)
        {
            return;
        }

        _savedVersion = monitors.Version;
        HostPort[] added = [.. monitors.Members.Select(static m => HostPort.Parse(m.Address)).Except(configured)];
        if (added.SequenceEqual(Read(directories[0])))
        {
            return;
        }

        string path = GetPath(directories[0]),
            staged = $"{path}.{Path.GetRandomFileName()}";
        try
        {
            Directory.CreateDirectory(directories[0]);
            try
            {
                File.WriteAllLines(staged, [_header, string.Join(',', added)]);
                File.Move(staged, path, overwrite: true);
            }
            finally
            {
                File.Delete(staged);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The file system may be read-only or full.
        }
    }

    private static string? GetDirectory(string variable, string subdirectory) =>
        Environment.GetEnvironmentVariable(variable)?.Split(':')[0] is ['/', ..] path
            ? Path.Combine(path, subdirectory)
            : null;

    private string GetPath(string directory) => Path.Combine(directory, $"mon_addrs.{fsid}");

    private IReadOnlyList<HostPort> Read(string directory)
    {
        try
        {
            return
                File.Exists(GetPath(directory))
                && File.ReadAllLines(GetPath(directory)) is [var header, var list]
                && header == _header
                ? HostPort.ParseList(list)
                : [];
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or FormatException)
        {
            return [];
        }
    }
}
