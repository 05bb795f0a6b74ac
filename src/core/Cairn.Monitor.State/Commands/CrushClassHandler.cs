using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the commands for device classes, such as <c>ssd</c> and <c>hdd</c>.</summary>
internal static class CrushClassHandler
{
    public static ChangeResult Set(Draft draft, CrushSetDeviceClass command)
    {
        ChangeResult? refusal = Validate(draft, command.Osds);
        if (refusal is not null)
        {
            return refusal;
        }

        CrushEditor editor = new(draft.Map.Crush);
        foreach (int osd in command.Osds)
        {
            editor.Classes.Set(osd, command.DeviceClass);
        }

        string message =
            $"set the device class of {OsdStateHandler.FormatOsds(command.Osds)} to '{command.DeviceClass}'";
        return CrushEditApplier.Apply(draft, editor, command.Force, message);
    }

    public static ChangeResult Remove(Draft draft, CrushRemoveDeviceClass command)
    {
        ChangeResult? refusal = Validate(draft, command.Osds);
        if (refusal is not null)
        {
            return refusal;
        }

        CrushEditor editor = new(draft.Map.Crush);
        foreach (int osd in command.Osds)
        {
            editor.Classes.Remove(osd);
        }

        string message = $"removed the device class of {OsdStateHandler.FormatOsds(command.Osds)}";
        return CrushEditApplier.Apply(draft, editor, command.Force, message);
    }

    public static ChangeResult Rename(Draft draft, CrushRenameClass command)
    {
        CrushEditor editor = new(draft.Map.Crush);
        editor.Classes.Rename(command.DeviceClass, command.NewName);

        string message = $"renamed device class '{command.DeviceClass}' to '{command.NewName}'";
        return CrushEditApplier.Apply(draft, editor, force: false, message);
    }

    private static ChangeResult? Validate(Draft draft, IReadOnlyList<int> osds)
    {
        if (osds.Count == 0)
        {
            return ChangeResult.Invalid("specify at least one OSD");
        }

        int missing = osds.FirstOrDefault(osd => draft.Map.GetOsd(new OsdId(osd)) is null, -1);
        return missing < 0 ? null : ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{missing} does not exist");
    }
}
