using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the commands for device classes, such as <c>ssd</c> and <c>hdd</c>.</summary>
internal static class CrushClassHandler
{
    public static ChangeResult Set(Draft draft, CrushSetDeviceClass command) =>
        Validate(draft, command.Osds)
        ?? CrushEditApplier.Apply(
            draft,
            command.Force,
            $"set the device class of {FormatOsds(command.Osds)} to '{command.DeviceClass}'",
            editor =>
            {
                foreach (int osd in command.Osds)
                {
                    editor.Classes.Set(osd, command.DeviceClass);
                }
            }
        );

    public static ChangeResult Remove(Draft draft, CrushRemoveDeviceClass command) =>
        Validate(draft, command.Osds)
        ?? CrushEditApplier.Apply(
            draft,
            command.Force,
            $"removed the device class of {FormatOsds(command.Osds)}",
            editor =>
            {
                foreach (int osd in command.Osds)
                {
                    editor.Classes.Remove(osd);
                }
            }
        );

    public static ChangeResult Rename(Draft draft, CrushRenameClass command) =>
        CrushEditApplier.Apply(
            draft,
            force: false,
            $"renamed device class '{command.DeviceClass}' to '{command.NewName}'",
            editor => editor.Classes.Rename(command.DeviceClass, command.NewName)
        );

    private static ChangeResult? Validate(Draft draft, IReadOnlyList<int> osds)
    {
        if (osds.Count == 0)
        {
            return ChangeResult.Invalid("specify at least one OSD");
        }

        int missing = osds.FirstOrDefault(osd => draft.Map.GetOsd(new OsdId(osd)) is null, -1);
        return missing < 0 ? null : ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{missing} does not exist");
    }

    private static string FormatOsds(IEnumerable<int> osds) => string.Join(", ", osds.Select(osd => $"osd.{osd}"));
}
