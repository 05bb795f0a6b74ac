namespace Cairn.Transfer;

/// <summary>A downloaded symbolic link or directory that has not been created yet.</summary>
/// <param name="Target">The target, if it is a link.</param>
internal sealed record DeferredFileEntry(string Path, FileModeInfo Kind, string Target)
{
    public void Create()
    {
        if (Kind.IsLink)
        {
            File.Delete(Path);
            File.CreateSymbolicLink(Path, Target);
            return;
        }

        // If the path is a symbolic link, setting the mode would change the directory that the link points to.
        DirectoryInfo directory = Directory.CreateDirectory(Path);
        if (directory.LinkTarget is null)
        {
            File.SetUnixFileMode(Path, Kind.Permissions | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
        }
    }
}
