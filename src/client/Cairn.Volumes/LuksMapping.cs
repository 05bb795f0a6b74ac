using System.Globalization;
using Cairn.Linux;

namespace Cairn.Volumes;

/// <summary>Manages the dm-crypt device on an attached volume. The kernel is the only place that records it.</summary>
internal static class LuksMapping
{
    private const string Prefix = "cairn=";
    private const int MaxNameLength = 127;
    private const int SectorBytes = 512;

    /// <summary>
    /// Returns the attachment as its users see it: if the volume is unlocked, with the decrypted device.
    /// </summary>
    public static VolumeAttachment Resolve(VolumeAttachment attached)
    {
        try
        {
            // The kernel lists a device that is stacked on another among its holders. Cairn's mappings have a prefix.
            string deviceName = Path.GetFileName(attached.Device);
            foreach (string holder in Directory.GetDirectories($"/sys/class/block/{deviceName}/holders"))
            {
                string? name = ReadMappingName(holder);
                if (name is null || !name.StartsWith(Prefix, StringComparison.Ordinal))
                {
                    continue;
                }

                return DescribeDecrypted(attached, holder, name);
            }
        }
        catch (Exception e) when (e is DirectoryNotFoundException or FileNotFoundException)
        {
            // The device has just been removed.
        }

        return attached;
    }

    /// <summary>Returns the attachment for a decrypted device.</summary>
    /// <param name="attached">The encrypted device beneath it.</param>
    /// <param name="holder">The decrypted device's directory in sysfs.</param>
    /// <param name="name">Its name in the device mapper.</param>
    private static VolumeAttachment DescribeDecrypted(VolumeAttachment attached, string holder, string name)
    {
        long sectors = long.Parse(File.ReadAllText($"{holder}/size"), CultureInfo.InvariantCulture);
        return attached with
        {
            Path = $"/dev/mapper/{name}",
            Device = $"/dev/{Path.GetFileName(holder)}",
            Size = sectors * SectorBytes,
            Encrypted = attached,
        };
    }

    /// <summary>
    /// Unlocks the volume. If it is already unlocked, checks the passphrase, and grows the decrypted device to the
    /// volume's size.
    /// </summary>
    public static async Task<VolumeAttachment> OpenAsync(
        VolumeAttachment attached,
        ReadOnlyMemory<byte> passphrase,
        CancellationToken token
    )
    {
        // Unlocking puts a decrypted device on top, whose Encrypted property refers to the device beneath it. If that
        // property is null, the attachment is the encrypted device itself, and is still locked.
        VolumeAttachment? encrypted = attached.Encrypted;
        if (encrypted is null)
        {
            return await UnlockAsync(attached, passphrase, token).NoContext();
        }

        LuksDevice device = new(encrypted.Device);
        await RequireHeaderAsync(device, encrypted, token).NoContext();

        bool isKeyCorrect = await device.TestAsync(passphrase, slot: null, token).NoContext();
        if (!isKeyCorrect)
        {
            throw CreateWrongKeyError(encrypted);
        }

        return await GrowAsync(attached, token).NoContext();
    }

    /// <summary>Grows the decrypted device, if there is one, to the volume's size.</summary>
    public static async Task<VolumeAttachment> GrowAsync(VolumeAttachment attached, CancellationToken token)
    {
        if (attached.Encrypted is null)
        {
            return Resolve(attached);
        }

        await LuksDevice.ResizeAsync(Path.GetFileName(attached.Path), token).NoContext();
        return Resolve(attached.Encrypted);
    }

    /// <summary>Removes the decrypted device, if there is one.</summary>
    /// <param name="force">Whether to remove a device that is in use when its last user has closed it.</param>
    public static async Task CloseAsync(VolumeAttachment attached, bool force, CancellationToken token)
    {
        if (attached.Encrypted is null)
        {
            return;
        }

        try
        {
            await LuksDevice.CloseAsync(Path.GetFileName(attached.Path), isDeferred: force, token).NoContext();
        }
        catch (IOException e) when (e.Message.Contains("busy", StringComparison.Ordinal))
        {
            throw new VolumeException(
                ErrorCode.VolumeMounted,
                $"volume {attached.Volume} is in use; unmount {attached.Path} first",
                e
            );
        }
    }

    /// <summary>Creates the decrypted device of a locked volume, and returns the attachment with that device.</summary>
    private static async Task<VolumeAttachment> UnlockAsync(
        VolumeAttachment raw,
        ReadOnlyMemory<byte> passphrase,
        CancellationToken token
    )
    {
        LuksDevice device = new(raw.Device);
        string preferredName = Prefix + raw.Volume.Replace('/', '=');
        if (File.Exists($"/dev/mapper/{preferredName}"))
        {
            throw new VolumeException(
                ErrorCode.VolumeMounted,
                $"/dev/mapper/{preferredName} still belongs to a volume that was renamed or forcibly detached; "
                    + "unmount and detach that first"
            );
        }

        await RequireHeaderAsync(device, raw, token).NoContext();

        // If the volume's name is too long for a mapping, the mapping is named after the device instead.
        string mappingName =
            preferredName.Length <= MaxNameLength ? preferredName : Prefix + Path.GetFileName(raw.Device);
        bool isKeyCorrect = await device.TryOpenAsync(mappingName, passphrase, GetOpenOptions(raw), token).NoContext();
        if (!isKeyCorrect)
        {
            throw CreateWrongKeyError(raw);
        }

        return Resolve(raw);
    }

    private static async Task RequireHeaderAsync(LuksDevice device, VolumeAttachment raw, CancellationToken token)
    {
        bool hasHeader = await device.HasHeaderAsync(token).NoContext();
        if (!hasHeader)
        {
            throw new VolumeException(ErrorCode.NotEncrypted, $"volume {raw.Volume} has no valid LUKS header");
        }
    }

    private static VolumeException CreateWrongKeyError(VolumeAttachment raw) =>
        new(ErrorCode.WrongKey, $"the key does not unlock volume {raw.Volume}");

    /// <summary>Returns the name of a device-mapper device, or null if the holder is another kind of device.</summary>
    /// <param name="holder">The device's directory in sysfs.</param>
    private static string? ReadMappingName(string holder)
    {
        string path = $"{holder}/dm/name";
        return File.Exists(path) ? File.ReadAllText(path).TrimEnd() : null;
    }

    private static string[] GetOpenOptions(VolumeAttachment raw)
    {
        // A key in the kernel's keyring would have to be supplied again for each resize. Discards return space to the
        // pool.
        List<string> options = ["--disable-keyring", "--allow-discards"];
        if (raw.IsReadOnly)
        {
            options.Add("--readonly");
        }

        return [.. options];
    }
}
