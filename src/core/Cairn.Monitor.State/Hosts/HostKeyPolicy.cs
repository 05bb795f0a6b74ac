using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using CrushLocation = Cairn.Crush.CrushLocation;

namespace Cairn.Monitor.State.Hosts;

/// <summary>
/// Decides which OSDs a host key can create. A host key is that of a client named "client.HOST" which can obtain the
/// keys of OSDs only through <c>profile osd-host</c>.
/// </summary>
internal static class HostKeyPolicy
{
    private const string ClientPrefix = "client.";

    /// <summary>Returns the host to which a client is confined, or null if its key is not a host key.</summary>
    public static string? FindHost(OsdMap map, string client)
    {
        ClientCaps? stored = map.Auth.GetValueOrDefault(client);
        if (stored is null)
        {
            return null;
        }

        MonCaps caps = MonCaps.Parse(stored.Mon);
        bool isUnconfined = caps.Has(Role.OsdProvisioner) || caps.Allows(Access.All);
        return caps.Has(Role.OsdHost) && !isUnconfined ? client[ClientPrefix.Length..] : null;
    }

    public static bool HasHostKey(OsdMap map, string host) => FindHost(map, ClientPrefix + host) is not null;

    /// <summary>Returns the reason why the key of a host cannot create an OSD, or null if it can.</summary>
    public static ChangeResult? CheckCreation(Draft draft, string host, OsdCreate command)
    {
        if (command.Host.Length > 0 && command.Host != host)
        {
            return ChangeResult.Refused(
                ErrorCode.PermissionDenied,
                $"the key of client.{host} can create OSDs only under the CRUSH host {host}; "
                    + $"pass --host {host}, or use an administrator's key"
            );
        }

        // A replacement takes the place of a disk that an administrator has already allowed.
        if (command.HasId)
        {
            return CheckReplacement(draft, host, new OsdId(command.Id));
        }

        if (!draft.DiskAllowances.AllowsDisk(host, draft.ClockMs))
        {
            return ChangeResult.Refused(
                ErrorCode.DiskNotAllowed,
                $"cannot create an OSD: {host} is not allowed to add more disks; "
                    + $"run 'cairn host allow-disks {host} 1' as an administrator, with the number of new disks"
            );
        }

        return null;
    }

    private static ChangeResult? CheckReplacement(Draft draft, string host, OsdId osd)
    {
        OsdState? state = draft.Map.GetOsd(osd);
        if (state is not null && GetHostOfOsd(draft, osd) == host)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.PermissionDenied,
            $"the key of client.{host} can only reuse the ID of a destroyed OSD of {host}, and {osd} is not on that "
                + "host; see 'cairn osd tree', or create the OSD without choosing its ID"
        );
    }

    /// <summary>The CRUSH map takes precedence over the record, because an administrator may have moved the OSD.</summary>
    private static string GetHostOfOsd(Draft draft, OsdId osd)
    {
        ImmutableArray<CrushLocation> location = draft.Map.Crush.Tree.GetLocation(osd.Value);
        return location.IsEmpty ? draft.GetOsdRecord(osd).Host : location[0].Name;
    }
}
