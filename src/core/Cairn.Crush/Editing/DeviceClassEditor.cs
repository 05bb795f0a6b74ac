namespace Cairn.Crush.Editing;

/// <summary>Edits the device classes of a <see cref="CrushEditor"/>'s map.</summary>
public sealed class DeviceClassEditor
{
    private readonly MutableCrushMap _draft;

    internal DeviceClassEditor(MutableCrushMap draft) => _draft = draft;

    /// <summary>Sets the class of a device, like <c>osd crush set-device-class</c>.</summary>
    /// <exception cref="CrushException">
    /// The device does not exist, the name is not valid, or the device has another class that must be removed first.
    /// </exception>
    public void Set(int osd, string deviceClass)
    {
        CrushDevice device = RequireDevice(osd);
        if (!CrushEditor.IsValidName(deviceClass))
        {
            throw new CrushException(
                ErrorCode.InvalidName,
                $"invalid class name '{deviceClass}': use only letters, digits, '-', '_' and '.'"
            );
        }

        if (device.Class is not null && device.Class != deviceClass)
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                $"{device.Name} already has class '{device.Class}'; "
                    + $"run 'cairn osd crush rm-device-class {device.Name}' first"
            );
        }

        // A class is created when its first device is assigned to it.
        if (_draft.FindClass(deviceClass) is null)
        {
            int classId = _draft.Classes.IsEmpty ? 0 : _draft.Classes.Keys.Max() + 1;
            _draft.Classes = _draft.Classes.Add(classId, deviceClass);
        }

        _draft.AddOrUpdate(device with { Class = deviceClass });
        _draft.RebuildShadowTrees();
    }

    /// <summary>Removes the class of a device, like <c>osd crush rm-device-class</c>.</summary>
    /// <exception cref="CrushException">
    /// The device does not exist, or it is the last device of a class that a rule uses.
    /// </exception>
    public void Remove(int osd)
    {
        CrushDevice device = RequireDevice(osd);
        if (device.Class is null)
        {
            return;
        }

        bool isLastOfClass = _draft.Devices.Values.Count(other => other.Class == device.Class) == 1;
        if (isLastOfClass)
        {
            RequireUnusedByRules(device.Class);
        }

        _draft.AddOrUpdate(device with { Class = null });
        _draft.RebuildShadowTrees();
    }

    /// <summary>Renames a class and updates its devices and rules, like <c>osd crush class rename</c>.</summary>
    public void Rename(string from, string to)
    {
        int classId = _draft.FindClass(from)
            ?? throw new CrushException(ErrorCode.CrushItemNotFound, $"device class '{from}' does not exist");
        if (!CrushEditor.IsValidName(to) || _draft.FindClass(to) is not null)
        {
            throw new CrushException(
                ErrorCode.InvalidName,
                $"cannot rename the device class: the name '{to}' is invalid or already in use"
            );
        }

        _draft.Classes = _draft.Classes.SetItem(classId, to);
        foreach (CrushDevice device in _draft.Devices.Values.Where(d => d.Class == from))
        {
            _draft.Devices = _draft.Devices.SetItem(device.Id, device with { Class = to });
        }

        // The name of a shadow bucket includes its class, as in default~ssd. Rules use its id and need no change.
        foreach ((ShadowKey key, int shadow) in _draft.Shadows.Where(s => s.Key.Class == classId))
        {
            string shadowName = _draft.GetShadowName(_draft.Buckets[key.Bucket].Name, classId);
            _draft.AddOrUpdate(_draft.Buckets[shadow] with { Name = shadowName });
        }
    }

    private void RequireUnusedByRules(string deviceClass)
    {
        int? classId = _draft.FindClass(deviceClass);
        if (classId is null)
        {
            return;
        }

        CrushRule? rule = _draft.FindRuleUsingClass(classId.Value);
        if (rule is not null)
        {
            throw new CrushException(ErrorCode.InUse, $"class '{deviceClass}' is still used by rule '{rule.Name}'");
        }
    }

    private CrushDevice RequireDevice(int osd) =>
        _draft.Devices.GetValueOrDefault(osd)
        ?? throw new CrushException(ErrorCode.CrushItemNotFound, $"osd.{osd} is not in the CRUSH map");
}
