using Cairn.Configuration;
using Cairn.Linux;
using Cairn.Maps.Monitors;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Rescue;
using Google.Protobuf;

namespace Cairn.Monitor.Membership;

/// <summary>
/// The monitors' new addresses, which <c>cairn-mon set-addresses</c> stores in a data directory. They replace the
/// addresses in the monitor map until the quorum has committed them. The members and their logs stay the same, so no
/// acknowledged change can be lost.
/// </summary>
/// <remarks>
/// The file is never removed, because a restarting monitor may not know that the new map has been committed.
/// </remarks>
/// <param name="Monitors">
/// The members with their new addresses, and the last version of the monitor map that they apply to.
/// </param>
internal sealed record MonitorRelocation(MonitorMap Monitors)
{
    private const string FileName = "addresses";

    public static MonitorRelocation None { get; } = new(MonitorMap.None);

    /// <summary>Reads the addresses in a data directory, or returns <see cref="None"/> if it has none.</summary>
    /// <exception cref="MonitorStartupException">The file is corrupt.</exception>
    public static MonitorRelocation Load(string directory)
    {
        string path = Path.Combine(directory, FileName);
        if (!File.Exists(path))
        {
            return None;
        }

        try
        {
            Maps.Wire.MonitorMap wire = Maps.Wire.MonitorMap.Parser.ParseFrom(File.ReadAllBytes(path));
            return new MonitorRelocation(MonitorMap.FromWire(wire));
        }
        catch (InvalidProtocolBufferException e)
        {
            throw new MonitorStartupException(
                ErrorCode.IoError,
                $"cannot read {path}: {e.Message}; run 'cairn-mon set-addresses' again"
            );
        }
    }

    /// <summary>Stores new addresses in the data directory of a stopped monitor.</summary>
    /// <param name="hosts">A comma-separated list of NAME=HOST.</param>
    /// <exception cref="MonitorStartupException">
    /// The list is invalid, or contradicts the monitor's configuration.
    /// </exception>
    public static async Task<MonitorRelocation> SaveAsync(
        MonitorSettings settings,
        string hosts,
        CancellationToken cancellationToken
    )
    {
        string directory = Path.TrimEndingDirectorySeparator(Path.GetFullPath(settings.DataDirectory));
        MonitorDirectory.ValidateIdentity(directory, settings.Fsid, settings.Name);
        using DataDirectoryLock directoryLock = DataDirectoryLock.Acquire(directory);

        OfflineMonitorStore store = await OfflineMonitorStore.ReadAsync(directory, cancellationToken);
        MonitorMap current = store.State.Map?.Monitors ?? MonitorMap.None;
        MonitorRelocation relocation = Create(current, hosts, settings.Self);

        await WriteAtomicallyAsync(directory, relocation.Monitors, cancellationToken);
        DaemonFileOwnership.ChownToParentOwner(directory);
        return relocation;
    }

    /// <summary>Flushes the file under another name and renames it, so that a crash leaves no partial file.</summary>
    private static async Task WriteAtomicallyAsync(
        string directory,
        MonitorMap monitors,
        CancellationToken cancellationToken
    )
    {
        Maps.Wire.MonitorMap wire = monitors.ToWire()
            ?? throw new ArgumentException("the monitor map is empty", nameof(monitors));

        string staged = Path.Combine(directory, $".{FileName}");
        File.Delete(staged);
        await using (FileStream file = new(staged, FileMode.CreateNew, FileAccess.Write))
        {
            await file.WriteAsync(wire.ToByteArray(), cancellationToken);
            file.Flush(flushToDisk: true);
        }

        File.Move(staged, Path.Combine(directory, FileName), overwrite: true);
        DirectorySync.Sync(directory);
    }

    /// <summary>Returns the map with the new addresses, or the same instance if they do not change it.</summary>
    public MonitorMap Apply(MonitorMap map)
    {
        if (map.Version > Monitors.Version)
        {
            return map;
        }

        if (map.Members.All(member => Relocate(member) == member))
        {
            return map;
        }

        return map with
        {
            Members = [.. map.Members.Select(Relocate)],
        };
    }

    /// <summary>
    /// Moves the monitors that are named in a comma-separated list of NAME=HOST to their new hosts. They keep their
    /// ports, and the other monitors keep their addresses.
    /// </summary>
    private static MonitorRelocation Create(MonitorMap current, string hosts, MonitorPeer self)
    {
        if (current.Version == 0)
        {
            throw new MonitorStartupException(
                ErrorCode.StoreNotFound,
                $"mon.{self.Name} has no monitor map yet and uses the addresses in the configuration file"
            );
        }

        Dictionary<string, MonitorPeer> peers = current.Members.ToDictionary(static m => m.Name, MonitorPeer.From);
        foreach (string item in hosts.Split(',', StringSplitOptions.TrimEntries))
        {
            (string name, string host) = ParseAssignment(item);
            if (!peers.TryGetValue(name, out MonitorPeer? old))
            {
                throw new MonitorStartupException(
                    ErrorCode.MonitorNotFound,
                    $"mon.{name} does not exist; the monitors are {string.Join(", ", peers.Keys)}"
                );
            }

            HostPort address = old.Address with { Host = host };
            HostPort raftAddress = old.RaftAddress with { Host = host };
            peers[name] = new MonitorPeer(name, address, raftAddress);
        }

        MonitorPeer.RequireDistinctAddresses(peers.Values);
        RequireMatchesConfiguration(peers, self);

        IEnumerable<MonitorEntry> entries = peers.Values.Select(static peer => peer.ToEntry());
        return new MonitorRelocation(MonitorMap.Create(entries, current.Version));
    }

    /// <summary>Requires that this monitor's new addresses are the ones that it is configured with.</summary>
    private static void RequireMatchesConfiguration(Dictionary<string, MonitorPeer> peers, MonitorPeer self)
    {
        // This monitor listens on the addresses in its configuration file, so the list must agree with that file.
        if (peers.TryGetValue(self.Name, out MonitorPeer? listed) && listed != self)
        {
            throw new MonitorStartupException(
                ErrorCode.InvalidArgument,
                $"the addresses of mon.{self.Name} would be {listed.Address} and {listed.RaftAddress}, "
                    + $"but its configuration file has {self.Address} (mon_addr) "
                    + $"and {self.RaftAddress} (mon_raft_addr); correct the file or the list. Nothing was changed"
            );
        }
    }

    /// <summary>Parses NAME=HOST. The brackets around an IPv6 address are optional.</summary>
    /// <exception cref="MonitorStartupException">
    /// The item is malformed, or has a port or a wildcard address.
    /// </exception>
    private static (string Name, string Host) ParseAssignment(string item)
    {
        string[] parts = item.Split('=');
        if (parts.Length == 2)
        {
            string host = parts[1].Trim('[', ']');
            bool isWildcard = host is "0.0.0.0" or "::";

            // HostPort validates the host. It requires a port, so an arbitrary one is appended.
            if (HostPort.TryParse($"[{host}]:1", out HostPort parsed) && !isWildcard)
            {
                return (parts[0], parsed.Host);
            }
        }

        throw new MonitorStartupException(
            ErrorCode.InvalidArgument,
            $"invalid address '{item}': expected NAME=HOST, without a port or a wildcard address"
        );
    }

    private MonitorEntry Relocate(MonitorEntry member) => Monitors.FindMember(member.Name) ?? member;
}
