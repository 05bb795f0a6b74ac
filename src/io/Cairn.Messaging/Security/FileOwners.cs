using System.Runtime.InteropServices;

namespace Cairn.Messaging.Security;

/// <summary>A key that root issues anew has to stay readable for the daemon, which runs as another user.</summary>
internal static partial class FileOwners
{
    private const int CurrentFolder = -100;
    private const uint UserAndGroup = 0x8 | 0x10;

    // The layout of struct statx, in words of 32 bits. It is the same on all processors.
    private const int StatWords = 64;
    private const int UserWord = 5;
    private const int GroupWord = 6;

    private const UnixFileMode MostOpen = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.GroupRead;

    /// <summary>Gives a file the user, group and mode of another, if that exists and this process may.</summary>
    public static void Copy(string from, string to)
    {
        Span<uint> stat = stackalloc uint[StatWords];
        if (statx(CurrentFolder, from, 0, UserAndGroup, stat) == 0 && chown(to, stat[UserWord], stat[GroupWord]) == 0)
        {
            File.SetUnixFileMode(to, File.GetUnixFileMode(from) & MostOpen);
        }
    }

    [LibraryImport("libc", StringMarshalling = StringMarshalling.Utf8)]
    private static partial int statx(int folder, string path, int flags, uint mask, Span<uint> stat);

    [LibraryImport("libc", StringMarshalling = StringMarshalling.Utf8)]
    private static partial int chown(string path, uint user, uint group);
}
