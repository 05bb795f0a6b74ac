using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Keeps single OSDs in while they are down. The flag noout of the whole cluster does that too, but then a disk that dies elsewhere during
/// the work gets no successor either.
/// </summary>
internal static class OsdHolds
{
    public static ChangeResult Apply(Draft draft, OsdHold command)
    {
        if (Objection(draft, command) is { } objection)
        {
            return objection;
        }

        string osds = string.Join(", ", command.Osds.Select(static id => $"osd.{id}"));

        // It is no error, so that a script which was interrupted can be run again.
        if (command is { Maintenance: true, Release: true } && !command.Osds.Any(id => draft.RecordOf(new OsdId(id)).InMaintenance))
        {
            return ChangeResult.Ok($"{(command.Named.Length > 0 ? command.Named : osds)} was not in maintenance: nothing has changed");
        }

        foreach (OsdId osd in command.Osds.Select(static id => new OsdId(id)))
        {
            OsdRecord record = draft.RecordOf(osd);
            draft.SetRecord(
                osd, command.Maintenance ? record with { InMaintenance = !command.Release } : record with { NoOut = !command.Release });
        }

        return ChangeResult.Ok((command.Maintenance, command.Release) switch
        {
            (true, false) => $"in maintenance: {osds}",
            (true, true) => $"back from maintenance: {osds}",
            (false, false) => $"noout is set for {osds}",
            (false, true) => $"noout is unset for {osds}",
        });
    }

    private static ChangeResult? Objection(Draft draft, OsdHold command)
    {
        if (draft.Rules < Rules.Operations)
        {
            return ChangeResult.Refused(
                ErrorCode.UpgradeRequired, "a monitor runs an older program, which knows noout only for all OSDs: 'cairn osd set noout'");
        }

        if (command.Osds.Count == 0)
        {
            return ChangeResult.Invalid("no OSD is named");
        }

        if (command.Osds.Where(id => draft.Map.Osd(new OsdId(id)) is null).ToArray() is [int unknown, ..])
        {
            return ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{unknown} does not exist");
        }

        // Two admins who ask at the same time may both be told yes, each for a host that the other is counting on.
        return command is { Maintenance: true, Release: false, Force: false }
            && draft.Osds.Any(o => o.Value.InMaintenance && !command.Counted.Contains(o.Key.Value) && !command.Osds.Contains(o.Key.Value))
            ? ChangeResult.Refused(ErrorCode.ConcurrentChange, "another host went into maintenance just now: ask again")
            : null;
    }
}
