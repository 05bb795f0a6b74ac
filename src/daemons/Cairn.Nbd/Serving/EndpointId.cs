using System.Net;
using System.Security.Cryptography;
using Cairn.Linux;
using Cairn.Maps.Wire;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Computes <see cref="GuestId.Endpoint"/>. It must be the same for the next server to which a guest can reconnect, and
/// must differ for all servers that run at the same time, even on hosts that were cloned from one image.
/// </summary>
internal static class EndpointId
{
    private const int IdBytes = 16;

    /// <summary>The kernel gives its initial PID namespace this inode number (PROC_PID_INIT_INO).</summary>
    private const string InitialPidNamespace = "pid:[4026531836]";

    /// <summary>Returns the ID of the address at which a socket listens.</summary>
    public static string OfListener(EndPoint address)
    {
        if (address is IPEndPoint)
        {
            // Remote guests survive a reboot of this host. Each network namespace has its own addresses.
            return HostIds.Hash(Environment.MachineName, HostIds.MachineId, GetNamespace("net"), $"{address}");
        }

        // A host can be renamed while its guests run, but only their names distinguish its containers.
        string container = GetNamespace("pid") == InitialPidNamespace ? "" : Environment.MachineName;
        string path = Path.GetFullPath($"{address}");
        string directory = KernelPath.GetRealPath(Path.GetDirectoryName(path)!);
        return HostIds.Hash(HostIds.BootId, container, directory, Path.GetFileName(path));
    }

    /// <summary>
    /// Returns the guest that stands for this host's block devices. Its endpoint survives a reboot, after which the
    /// host regains its own locks. Only the process that manages the devices may call this.
    /// </summary>
    /// <param name="hostIdPath">A file on the local disk for a random ID, because a pod has no machine ID.</param>
    /// <exception cref="IOException">The file cannot be written or is corrupt.</exception>
    public static GuestId IdentifyDevices(string hostIdPath)
    {
        if (!File.Exists(hostIdPath))
        {
            CreateHostId(hostIdPath);
        }

        using SafeFileHandle? file = UntrustedFile.TryOpenOwn(hostIdPath);
        byte[] hostId = new byte[IdBytes];
        if (file is null || RandomAccess.Read(file, hostId, fileOffset: 0) != IdBytes)
        {
            throw new IOException(
                $"{hostIdPath} is corrupt or is not a regular file owned by this user. "
                    + "Delete it and attach the volumes with --break-lock"
            );
        }

        return new GuestId
        {
            Kind = GuestKind.Device,
            Endpoint = HostIds.Hash(HostIds.MachineId, Convert.ToHexString(hostId)),
            Name = HostIds.BootId,
        };
    }

    /// <summary>Creates the file atomically, so that a crash leaves either none or a complete one.</summary>
    private static void CreateHostId(string path)
    {
        Directory.CreateDirectory(
            Path.GetDirectoryName(path)!,
            UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute
        );

        // The temporary file is deleted and then opened with CreateNew, because that mode does not follow links.
        string temporaryPath = path + ".new";
        File.Delete(temporaryPath);
        using (FileStream file = new(temporaryPath, FileMode.CreateNew))
        {
            file.Write(RandomNumberGenerator.GetBytes(IdBytes));
            file.Flush(flushToDisk: true);
        }

        File.Move(temporaryPath, path, overwrite: true);
        DirectorySync.SyncParent(path);
    }

    private static string GetNamespace(string kind) => new FileInfo($"/proc/self/ns/{kind}").LinkTarget ?? "";
}
