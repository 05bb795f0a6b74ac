using Cairn.Client;

namespace Cairn.Cli.Objects;

/// <summary>
/// Downloads an object to a temporary file beside its destination, and renames it when complete. So nobody sees half a file.
/// </summary>
internal static class ReceivedFile
{
    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    /// <summary>
    /// Downloads to a path that the user gave. An existing pipe or device, such as /dev/null, is written to and not replaced.
    /// </summary>
    public static async Task FetchAsync(StripedObject source, string path, IProgress<long> progress, CancellationToken cancellationToken)
    {
        if (FileKind.At(path) is { IsPlain: false } && (new FileInfo(path).LinkTarget is null || IsOfSystem(path)))
        {
            await using FileStream there = new(
                path,
                new FileStreamOptions { Mode = FileMode.Open, Access = FileAccess.Write, Share = FileShare.ReadWrite, BufferSize = 0 });
            await source.DownloadToAsync(there, progress, cancellationToken);
        }
        else if (await ReceiveAsync(source, path, progress, cancellationToken) is { } special)
        {
            special.Make();
        }
    }

    /// <summary>
    /// Only links in /dev and /proc are followed, which is what a shell passes for a pipe. Others may come from an object, and lead to any
    /// device.
    /// </summary>
    private static bool IsOfSystem(string path) =>
        Path.GetFullPath(path) is var full && (
            full.StartsWith("/dev/", StringComparison.Ordinal) || full.StartsWith("/proc/", StringComparison.Ordinal));

    /// <returns>The link or directory that the caller still has to create, or null if the object was a plain file.</returns>
    public static async Task<SpecialFile?> ReceiveAsync(
        StripedObject source, string path, IProgress<long> progress, CancellationToken cancellationToken)
    {
        // The temporary name is not derived from the file's name, which may already have the maximum length.
        string part = Path.Combine(Path.GetDirectoryName(path)!, $".{Path.GetRandomFileName()}.part");
        try
        {
            FileKind? kind = await DownloadAsync(source, part, progress, cancellationToken);
            if (kind is { IsLink: true } or { IsDirectory: true })
            {
                string target = kind.Value.IsLink ? await File.ReadAllTextAsync(part, cancellationToken) : "";
                File.Delete(part);
                return new SpecialFile(path, kind.Value, target);
            }

            // If the object has no mode, keep that of the replaced file, so that nobody gains read access.
            File.SetUnixFileMode(part, kind?.Permissions ?? FileKind.At(path)?.Permissions ?? FileKind.UsualPermissions);
            File.Move(part, path, overwrite: true);
            return null;
        }
        catch
        {
            File.Delete(part);
            throw;
        }
    }

    private static async Task<FileKind?> DownloadAsync(
        StripedObject source, string part, IProgress<long> progress, CancellationToken cancellationToken)
    {
        await using FileStream file = new(part, new FileStreamOptions
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            BufferSize = 0,
            UnixCreateMode = OwnerOnly, // The partial file must not be more readable than the final one.
        });
        StripedInfo info = await source.DownloadToAsync(file, progress, cancellationToken);
        return FileKind.FromXattrs(info.Xattrs);
    }
}
