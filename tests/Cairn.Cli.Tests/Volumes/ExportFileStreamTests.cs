using System.Diagnostics;
using Cairn.Control;
using Cairn.Linux;
using Cairn.Transfer;

namespace Cairn.Cli.Tests.Volumes;

public sealed class ExportFileStreamTests : IDisposable
{
    private readonly TestDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public void An_unfinished_export_leaves_the_previous_file_and_nothing_else()
    {
        string path = _directory.Write("backup", "last night");
        using (ExportFileStream output = ExportFileStream.Open(path, size: 0))
        {
            output.Write("half"u8);
        }

        Assert.Equal("last night", File.ReadAllText(path));
        Assert.Equal([path], Directory.GetFiles(_directory.Path));
    }

    [Fact]
    public void A_suspended_export_cannot_replace_the_file_of_its_successor()
    {
        string path = Path.Join(_directory.Path, "backup");
        using ExportFileStream suspended = ExportFileStream.Open(path, size: 0);
        using ExportFileStream unrelated = ExportFileStream.Open(path + "2", size: 0);
        suspended.Write("monday"u8);

        using ExportFileStream successor = ExportFileStream.Open(path, size: 0);
        successor.Write("tuesday"u8);
        successor.Commit();
        unrelated.Commit();

        Assert.Empty(Directory.GetFiles(_directory.Path, "*.partial"));
        Assert.Throws<AdminException>(() => suspended.Commit());
        Assert.Equal("tuesday", File.ReadAllText(path));
    }

    [Fact]
    public void A_complete_export_replaces_the_target_of_a_link_and_keeps_it_private()
    {
        const UnixFileMode Private = UnixFileMode.UserRead | UnixFileMode.UserWrite;
        string path = _directory.Write("backup", "last night");
        string link = Path.Combine(_directory.Path, "latest");
        File.SetUnixFileMode(path, Private);
        File.CreateSymbolicLink(link, "backup");
        using (ExportFileStream output = ExportFileStream.Open(link, size: 0))
        {
            output.Write("new"u8);
            Assert.True(output.Commit());
        }

        Assert.Equal(
            ("new", Private, "backup"),
            (File.ReadAllText(path), File.GetUnixFileMode(path), new FileInfo(link).LinkTarget)
        );
    }

    [Fact]
    public void A_relative_link_in_a_linked_directory_leads_where_the_kernel_says()
    {
        string root = _directory.Path;
        Directory.CreateDirectory($"{root}/disk/backup");
        File.CreateSymbolicLink($"{root}/backup", "disk/backup");
        File.CreateSymbolicLink($"{root}/disk/backup/latest", "../image");
        string unrelated = _directory.Write("image", "precious");
        using (ExportFileStream output = ExportFileStream.Open($"{root}/backup/latest", size: 0))
        {
            output.Write("new"u8);
            output.Commit();
        }

        Assert.Equal(("precious", "new"), (File.ReadAllText(unrelated), File.ReadAllText($"{root}/disk/image")));
    }

    [Fact]
    public void An_open_descriptor_is_written_in_place()
    {
        string path = _directory.Write("backup", "last night");
        FileStream file = new(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite);
        using StreamReader held = new(file);
        File.Delete(path);
        using (
            ExportFileStream output = ExportFileStream.Open($"/dev/fd/{file.SafeFileHandle.DangerousGetHandle()}", 0)
        )
        {
            output.Write("new"u8);
            output.Commit();
        }

        Assert.Equal("new", held.ReadToEnd());
        Assert.Empty(Directory.GetFiles(_directory.Path));
    }

    [Fact]
    public void The_umask_does_not_change_the_permissions_of_a_file_that_is_replaced()
    {
        const UnixFileMode Everyone = (UnixFileMode)0b110_110_110;
        string path = _directory.Write("backup", "last night");
        File.SetUnixFileMode(path, Everyone);
        using (ExportFileStream output = ExportFileStream.Open(path, size: 0))
        {
            output.Commit();
        }

        Assert.Equal(Everyone, File.GetUnixFileMode(path));
    }

    [Fact]
    public void A_file_that_is_replaced_keeps_its_owner()
    {
        const int CurrentDirectory = -100,
            UserAndGroup = 0x18;
        string path = _directory.Write("backup", "last night");
        _ = Libc.chown(path, 777, 778); // Only root can give a file away.
        Assert.Equal(0, Libc.statx(CurrentDirectory, path, 0, UserAndGroup, out FileStatus before));
        using (ExportFileStream output = ExportFileStream.Open(path, size: 0))
        {
            output.Commit();
        }

        Assert.Equal(0, Libc.statx(CurrentDirectory, path, 0, UserAndGroup, out FileStatus after));
        Assert.Equal((before.User, before.Group), (after.User, after.Group));
    }

    [Fact]
    public void A_link_that_another_user_has_put_into_a_shared_directory_is_not_followed()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root can give a link away");
        string victim = _directory.Write("victim", "precious");
        string link = Path.Join(_directory.Path, "backup");
        File.CreateSymbolicLink(link, victim);
        UnixFileMode ownMode = File.GetUnixFileMode(_directory.Path);
        File.SetUnixFileMode(_directory.Path, ownMode | UnixFileMode.StickyBit | UnixFileMode.OtherWrite);
        ExportFileStream.Open(link, size: 0).Dispose();

        using Process chown = Process.Start("chown", ["--no-dereference", "777", link]);
        chown.WaitForExit();
        Assert.Throws<IOException>(() => ExportFileStream.Open(link, size: 0));

        File.SetUnixFileMode(_directory.Path, ownMode);
        ExportFileStream.Open(link, size: 0).Dispose();
    }

    /// <summary>Without its ACL, the file's group would get the permissions of the ACL's mask.</summary>
    [Fact]
    public void A_file_that_is_replaced_keeps_its_ACL()
    {
        const string Name = "system.posix_acl_access";
        byte[] acl = Convert.FromHexString( // user::rw-, user:777:rw-, group::---, mask::rw-, other::---
            "02000000"
                + "01000600FFFFFFFF"
                + "0200060009030000"
                + "04000000FFFFFFFF"
                + "10000600FFFFFFFF"
                + "20000000FFFFFFFF"
        );
        string path = _directory.Write("backup", "last night");
        using (FileStream file = File.OpenRead(path))
        {
            // Not every file system supports ACLs.
            _ = Libc.fsetxattr(file.SafeFileHandle, Name, acl, acl.Length, flags: 0);
        }

        nint length = Libc.getxattr(path, Name, acl, acl.Length);
        using (ExportFileStream output = ExportFileStream.Open(path, size: 0))
        {
            output.Commit();
        }

        Assert.Equal(length, Libc.getxattr(path, Name, acl, acl.Length));
    }

    [Fact]
    public void A_device_is_written_directly()
    {
        using ExportFileStream output = ExportFileStream.Open("/dev/null", size: 4096);
        output.Write(new byte[4096]);
        Assert.False(output.CanSeek);
        Assert.False(output.Commit());
    }
}
