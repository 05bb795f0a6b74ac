using System.Globalization;
using System.Runtime.InteropServices;
using Cairn.Store.Devices;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Store.Tests;

/// <summary>
/// Between fork and exec, a child process has a duplicate of each descriptor. That must not keep a closed store locked.
/// </summary>
public sealed partial class InheritedLockTests : IDisposable
{
    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-lock-");

    public void Dispose() => _directory.Delete(recursive: true);

    [Fact]
    public void Closing_a_directory_releases_its_lock_although_the_descriptor_was_duplicated() =>
        AssertUnlockedByClosing("lock", () => new DirectoryStorage(_directory.FullName));

    [Fact]
    public void Closing_a_device_file_releases_its_lock_although_the_descriptor_was_duplicated()
    {
        string path = Path.Combine(_directory.FullName, "block");
        File.WriteAllBytes(path, new byte[4096]);
        AssertUnlockedByClosing("block", () => new RawDevice(path));
    }

    [LibraryImport("libc")]
    private static partial int dup(int descriptor);

    private void AssertUnlockedByClosing(string lockedFile, Func<IDisposable> open)
    {
        using IDisposable first = open();
        using SafeFileHandle inherited = DuplicateDescriptor(lockedFile);
        Assert.False(inherited.IsInvalid);

        first.Dispose();

        using IDisposable second = open();
        Assert.Throws<StoreInUseException>(() => open());
    }

    private SafeFileHandle DuplicateDescriptor(string file)
    {
        string suffix = Path.Combine(_directory.Name, file);
        string link = Directory
            .GetFileSystemEntries("/proc/self/fd")
            .Single(entry => new FileInfo(entry).LinkTarget?.EndsWith(suffix, StringComparison.Ordinal) == true);
        int descriptor = int.Parse(Path.GetFileName(link), CultureInfo.InvariantCulture);
        return new SafeFileHandle(dup(descriptor), ownsHandle: true);
    }
}
