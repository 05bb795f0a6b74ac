using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Records;

/// <summary>
/// Accepts a client's record of a change that it makes through the OSDs. The command itself changes nothing, and is
/// logged like any other. Only a client that could make the change can record it, and a record cannot pass for a
/// command that the monitors have applied.
/// </summary>
internal static class AuditRecordHandler
{
    public static ChangeResult Apply(Draft draft, AuditRecord record, string entity)
    {
        if (record.CommandLine.Any(char.IsControl))
        {
            return ChangeResult.Invalid("an audit record must be printable");
        }

        if (!IsAllowed(draft.Map, entity, record))
        {
            return ChangeResult.Refused(
                ErrorCode.PermissionDenied,
                $"{entity} lacks the osd capabilities for this change"
            );
        }

        return ChangeResult.Ok();
    }

    /// <summary>Whether the client has the capabilities to make the kind of change that the record describes.</summary>
    public static bool IsAllowed(OsdMap? map, string entity, AuditRecord record)
    {
        ClientCaps caps = map is null ? ClientCaps.None : ClientCaps.Get(map, entity);
        MonCaps mon = MonCaps.Parse(caps.Mon);
        OsdCaps osd = OsdCaps.Parse(caps.Osd);

        string commandGroup = record.CommandLine.Split(' ')[0];
        return commandGroup switch
        {
            "s3" => osd.Allows(Access.Read | Access.Write, "s3", "", null),
            "backup" => osd.Allows(Access.Read | Access.Write, "cairn-backup", "", null),
            "scrub" => mon.Has(Role.Operator) || osd.AllowsAllObjects(Access.All),
            _ => false,
        };
    }
}
