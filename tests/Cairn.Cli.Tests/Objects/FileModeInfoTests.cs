using System.Text;
using Cairn.Transfer;

namespace Cairn.Cli.Tests.Objects;

public sealed class FileModeInfoTests
{
    private const UnixFileMode Executable = UnixFileMode.UserRead | UnixFileMode.UserExecute | UnixFileMode.GroupRead;

    [Fact]
    public void A_mode_round_trips_through_xattrs()
    {
        FileModeInfo? back = FileModeInfo.FromXattrs(FileModeInfo.ForRegularFile(Executable).ToXattrs());
        Assert.Equal(Executable, back!.Value.Permissions);
        Assert.Equal("100540", back.Value.ToString());
        Assert.True(FileModeInfo.FromXattrs(FileModeInfo.SymbolicLink.ToXattrs())!.Value.IsLink);
        Assert.True(FileModeInfo.FromXattrs(FileModeInfo.ForDirectory(Executable).ToXattrs())!.Value.IsDirectory);
    }

    [Fact]
    public void The_setuid_bit_is_not_restored() =>
        Assert.Equal(
            Executable,
            FileModeInfo
                .FromXattrs(FileModeInfo.ForRegularFile(Executable | UnixFileMode.SetUser).ToXattrs())!
                .Value.Permissions
        );

    [Theory]
    [InlineData("")]
    [InlineData("rwxr-xr-x")]
    [InlineData("108")]
    [InlineData("7777777777777777")]
    public void An_invalid_mode_is_treated_as_unknown(string text) =>
        Assert.Null(
            FileModeInfo.FromXattrs(
                new Dictionary<string, byte[]> { [FileModeInfo.Xattr] = Encoding.ASCII.GetBytes(text) }
            )
        );
}
