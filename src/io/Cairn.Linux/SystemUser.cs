using System.Globalization;
using System.Runtime.InteropServices;

namespace Cairn.Linux;

/// <summary>A user of this host, to which a process that was started as root can drop its privileges.</summary>
/// <param name="Name">The user's name, or its ID if it has no account.</param>
/// <param name="Id">The user ID.</param>
/// <param name="Group">The ID of its primary group.</param>
public sealed record SystemUser(string Name, uint Id, uint Group)
{
    private const uint Root = 0;
    private const uint Unchanged = uint.MaxValue;
    private const int SetDumpable = 4; // PR_SET_DUMPABLE
    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;

    /// <summary>Looks up a user. A number needs no account, and is also the ID of the group.</summary>
    /// <returns>The user, or null if there is none with this name.</returns>
    public static unsafe SystemUser? Find(string name)
    {
        if (uint.TryParse(name, NumberStyles.None, CultureInfo.InvariantCulture, out uint id))
        {
            return new SystemUser(name, id, id);
        }

        var account = (Account*)Libc.getpwnam(name);
        return account is null ? null : new SystemUser(name, account->User, account->Group);
    }

    /// <summary>
    /// Makes all threads of this process run as this user, without capabilities and for good. Other processes of the
    /// user can neither trace it nor reach its open files.
    /// </summary>
    /// <exception cref="IOException">The process lacks CAP_SETUID or CAP_SETGID.</exception>
    public unsafe void Become()
    {
        string action = $"switch to user {Name}";
        bool hasAccount = !Name.All(char.IsAsciiDigit);
        Check(hasAccount ? Libc.initgroups(Name, Group) : Libc.setgroups(0, null), action);
        Check(Libc.setgid(Group), action);
        Check(Libc.setuid(Id), action);
        Check(Libc.prctl(SetDumpable, 0, 0, 0, 0), action);

        bool hasRegainedRoot = Libc.setuid(Root) == 0;
        if (hasRegainedRoot)
        {
            throw new IOException($"cannot {action}: the secure bits of this process preserve its capabilities");
        }
    }

    /// <summary>Creates a directory if necessary, and gives it to this user. The files in it keep their owners.</summary>
    /// <exception cref="IOException">The process lacks CAP_CHOWN.</exception>
    public void OwnDirectory(string directory)
    {
        Directory.CreateDirectory(directory, OwnerOnly);
        Check(Libc.lchown(directory, Id, Group), $"give {directory} to user {Name}");
    }

    /// <summary>Creates a directory if necessary, and gives it and the files directly in it to this user.</summary>
    /// <param name="directory">The directory, whose parents must belong to root.</param>
    /// <inheritdoc cref="OwnDirectory" path="/exception"/>
    public void OwnDirectoryAndFiles(string directory)
    {
        // While the directory belongs to root, its previous owner cannot replace a file with a link to another.
        Directory.CreateDirectory(directory, OwnerOnly);
        Check(Libc.lchown(directory, Root, Root), $"give {directory} to root");
        File.SetUnixFileMode(directory, OwnerOnly);

        foreach (string file in Directory.GetFiles(directory).Where(FileStatus.HasOneName))
        {
            Check(Libc.lchown(file, Id, Group), $"give {file} to user {Name}");
        }

        OwnDirectory(directory);
    }

    /// <summary>Gives a file to this user's group.</summary>
    /// <inheritdoc cref="OwnDirectory" path="/exception"/>
    public void ShareWithGroup(string path) =>
        Check(Libc.lchown(path, Unchanged, Group), $"give {path} to the group of user {Name}");

    private static void Check(int result, string action)
    {
        if (result != 0)
        {
            throw new IOException($"cannot {action}: {Marshal.GetLastPInvokeErrorMessage()}");
        }
    }

    /// <summary>The IDs in a <c>struct passwd</c>, which follow two pointers.</summary>
    [StructLayout(LayoutKind.Explicit)]
    private struct Account
    {
        [FieldOffset(16)]
        public uint User;

        [FieldOffset(20)]
        public uint Group;
    }
}
