using Cairn.Configuration;
using Cairn.Linux;
using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Store;
using Cairn.Store.Tools;

namespace Cairn.Osd.Encryption;

/// <summary>Creates, unlocks and locks the LUKS devices under an OSD's store. That requires root privileges.</summary>
internal sealed class EncryptedDisks
{
    /// <summary>The names of the mappings start with this, which distinguishes them from real disks.</summary>
    public const string NamePrefix = "cairn-osd.";

    private const string MappingPrefix = "/dev/mapper/" + NamePrefix;

    /// <summary>The data device, followed by the DB device if there is one.</summary>
    private readonly List<MappedDevice> _disks = [];
    private readonly CairnConfig _config;

    /// <summary>Reads the LUKS devices and the paths of their mappings from the configuration.</summary>
    /// <exception cref="ConfigException">The OSD is not encrypted, or only partly.</exception>
    public EncryptedDisks(CairnConfig config)
    {
        _config = config;

        _disks.Add(ReadDevice(config, role: "block"));

        // The DB device is optional.
        if (config.GetText("osd_luks_db").Length > 0 || config.GetText("osd_store_db").Length > 0)
        {
            _disks.Add(ReadDevice(config, role: "db"));
        }
    }

    public bool IsUnlocked => _disks.All(static disk => File.Exists(disk.Mapping));

    /// <summary>Returns the configured LUKS devices. There are none if the OSD is not encrypted.</summary>
    public static LuksDevice[] GetDevices(CairnConfig config)
    {
        string[] paths = [config.GetText("osd_luks_block"), config.GetText("osd_luks_db")];
        return [.. paths.Where(static path => path != "").Select(static path => new LuksDevice(path))];
    }

    /// <summary>Formats empty devices, and leaves them unlocked and ready for mkfs.</summary>
    public async Task CreateAsync(
        StoreIdentity owner,
        EncryptionPolicy policy,
        IDiskKeyStore store,
        CancellationToken token
    )
    {
        ThrowUnlessAllEmpty();

        // cryptsetup writes its keyslots before the header that names the owner.
        foreach (MappedDevice disk in _disks)
        {
            DiskTool.Claim(disk.Device.Path, owner);
        }

        DiskKeyManager manager = new(owner, GetDevices(_config), store);
        await manager.FormatAsync(policy, token);
        Secret[] keys = await manager.FetchKeysAsync(token);
        await UnlockAsync(manager, keys, token);

        // The zeros of an empty disk decrypt to noise, which mkfs would take for data.
        foreach (MappedDevice disk in _disks)
        {
            using LockedDisk decrypted = DiskTool.OpenExclusive(disk.Mapping);
            decrypted.Wipe();
        }
    }

    /// <summary>Checks that the devices are this OSD's, and returns the manager of their key.</summary>
    public DiskKeyManager OpenKeys(int id, IDiskKeyStore store)
    {
        DiskContent[] contents = [.. _disks.Select(static disk => DiskTool.Inspect(disk.Device.Path))];
        StoreIdentity? dataOwner = contents[0].Owner;
        for (int index = 0; index < contents.Length; index++)
        {
            ValidateDevice(index, contents[index], id, dataOwner);
        }

        return new DiskKeyManager(dataOwner!, GetDevices(_config), store);
    }

    /// <summary>Reads the path of a LUKS device, and that of its decrypted mapping, from the configuration.</summary>
    private static MappedDevice ReadDevice(CairnConfig config, string role)
    {
        string device = config.GetText($"osd_luks_{role}");
        string mapping = config.GetText($"osd_store_{role}");
        if (device.Length == 0 || !mapping.StartsWith(MappingPrefix, StringComparison.Ordinal))
        {
            throw new ConfigException(
                ErrorCode.OptionMissing,
                $"{config.Entity} is not configured as an encrypted OSD: it needs osd_luks_{role}, "
                    + $"and an osd_store_{role} that starts with {MappingPrefix}"
            );
        }

        return new MappedDevice(new LuksDevice(device), mapping);
    }

    private void ThrowUnlessAllEmpty()
    {
        foreach ((LuksDevice device, _) in _disks)
        {
            using LockedDisk disk = DiskTool.OpenExclusive(device.Path);
            if (disk.Content.Kind != DiskContentKind.Empty)
            {
                throw new OsdStartException(
                    ErrorCode.NotEmpty,
                    $"{device.Path} is not empty; check 'cairn-osd disks', and wipe it with 'cairn-zap-disk'"
                );
            }
        }
    }

    /// <summary>
    /// Throws unless a device holds the expected part of the encrypted store of this OSD. The first device holds the
    /// data. The second, if there is one, holds the DB of the same store.
    /// </summary>
    private void ValidateDevice(int index, DiskContent content, int osdId, StoreIdentity? dataOwner)
    {
        bool isDbDevice = index > 0;
        bool containsDb = content.Kind == DiskContentKind.WalAndIndex;
        bool hasExpectedRole = containsDb == isDbDevice;
        if (IsEncryptedStoreOf(content, osdId) && content.Owner == dataOwner && hasExpectedRole)
        {
            return;
        }

        string role = isDbDevice ? "DB" : "data";
        string description = content.Owner is null ? $"{content}" : $"contains {content}";
        throw new OsdStartException(
            ErrorCode.StoreMismatch,
            $"{_disks[index].Device.Path} is not the encrypted {role} device of osd.{osdId}: it {description}; "
                + "if the host's devices have changed names, run 'cairn-bootstrap-osd --activate'"
        );
    }

    /// <summary>Unlocks the devices that are still locked.</summary>
    public async Task UnlockAsync(DiskKeyManager manager, Secret[] keys, CancellationToken token)
    {
        foreach ((LuksDevice device, string mapping) in _disks)
        {
            Secret key = await manager.FindKeyAsync(device, keys, token);
            if (File.Exists(mapping))
            {
                continue;
            }

            bool isOpen = await device.TryOpenAsync(Path.GetFileName(mapping), key.Value.Memory, [], token);
            if (!isOpen)
            {
                throw new IOException($"the key of {device.Path} was replaced while it was being unlocked");
            }
        }
    }

    /// <summary>Locks the devices that are unlocked.</summary>
    public async Task LockAsync(CancellationToken token)
    {
        foreach (MappedDevice disk in _disks)
        {
            if (File.Exists(disk.Mapping))
            {
                await LuksDevice.CloseAsync(Path.GetFileName(disk.Mapping), isDeferred: false, token);
            }
        }
    }

    private bool IsEncryptedStoreOf(DiskContent content, int id)
    {
        if (!content.IsEncrypted || content.Owner is null)
        {
            return false;
        }

        return content.Owner.Fsid == _config.Fsid && content.Owner.OsdId == id;
    }

    /// <summary>A LUKS device, and the path at which its decrypted contents appear while it is unlocked.</summary>
    private readonly record struct MappedDevice(LuksDevice Device, string Mapping);
}
