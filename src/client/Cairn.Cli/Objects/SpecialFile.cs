namespace Cairn.Cli.Objects;

/// <summary>A downloaded symbolic link or directory that has not been created yet.</summary>
/// <param name="Target">The target, if it is a link.</param>
internal sealed record SpecialFile(string Path, FileKind Kind, string Target)
{
    public void Make()
    {
        if (Kind.IsLink)
        {
            File.Delete(Path);
            File.CreateSymbolicLink(Path, Target);
        }
        else if (Directory.CreateDirectory(Path).LinkTarget is null)
        {
            File.SetUnixFileMode(Path, Kind.Permissions | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
        }
    }
}
