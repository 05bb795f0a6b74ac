namespace Cairn.Crush.Editing;

/// <summary>Changes the device classes of the map that a <see cref="CrushEditor"/> changes.</summary>
public sealed class DeviceClassEditor
{
    private readonly CrushDraft _draft;

    internal DeviceClassEditor(CrushDraft draft) => _draft = draft;

    /// <summary>Sets the class of a device. <c>osd crush set-device-class</c>.</summary>
    /// <exception cref="CrushException">
    /// The device does not exist, the name is not valid, or the device has another class that must be removed first.
    /// </exception>
    public void Set(int osd, string deviceClass)
    {
        CrushDevice device = RequireDevice(osd);
        if (!CrushEditor.IsValidName(deviceClass))
        {
            throw new CrushException(
                ErrorCode.InvalidName, $"'{deviceClass}' is not a valid class name: use letters, digits, '-', '_' and '.'");
        }

        if (device.Class is not null && device.Class != deviceClass)
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                $"{device.Name} is of class '{device.Class}', which 'cairn osd crush rm-device-class {device.Name}' must take away first");
        }

        if (_draft.FindClass(deviceClass) is null)
        {
            _draft.Classes = _draft.Classes.Add(_draft.Classes.IsEmpty ? 0 : _draft.Classes.Keys.Max() + 1, deviceClass);
        }

        _draft.Put(device with { Class = deviceClass });
        _draft.RebuildShadows();
    }

    /// <summary>Takes the class of a device away. <c>osd crush rm-device-class</c>.</summary>
    /// <exception cref="CrushException">No such device, or it is the last of a class that a rule takes.</exception>
    public void Remove(int osd)
    {
        CrushDevice device = RequireDevice(osd);
        if (device.Class is null)
        {
            return;
        }

        if (_draft.Devices.Values.Count(d => d.Class == device.Class) == 1 && _draft.FindClass(device.Class) is int id
            && _draft.RuleTaking(id) is CrushRule rule)
        {
            throw new CrushException(ErrorCode.InUse, $"class '{device.Class}' still has rule '{rule.Name}'");
        }

        _draft.Put(device with { Class = null });
        _draft.RebuildShadows();
    }

    /// <summary>Gives a class another name; devices and rules follow. <c>osd crush class rename</c>.</summary>
    public void Rename(string from, string to)
    {
        int id = _draft.FindClass(from) ?? throw new CrushException(ErrorCode.CrushItemNotFound, $"device class '{from}' does not exist");
        if (!CrushEditor.IsValidName(to) || _draft.FindClass(to) is not null)
        {
            throw new CrushException(ErrorCode.InvalidName, $"'{to}' is not a valid class name, or is taken");
        }

        _draft.Classes = _draft.Classes.SetItem(id, to);
        foreach (CrushDevice device in _draft.Devices.Values.Where(d => d.Class == from))
        {
            _draft.Devices = _draft.Devices.SetItem(device.Id, device with { Class = to });
        }

        foreach ((ShadowKey key, int shadow) in _draft.Shadows.Where(s => s.Key.Class == id))
        {
            _draft.Put(_draft.Buckets[shadow] with { Name = _draft.ShadowName(_draft.Buckets[key.Bucket].Name, id) });
        }
    }

    private CrushDevice RequireDevice(int osd) =>
        _draft.Devices.TryGetValue(osd, out CrushDevice? device)
            ? device
            : throw new CrushException(ErrorCode.CrushItemNotFound, $"osd.{osd} is not in the CRUSH map");
}
