using Cairn.Control;
using Cairn.Transfer;

namespace Cairn.Cli.Tests.Objects;

public sealed class TreeDownloadTests
{
    [Theory]
    [InlineData("a", "/root/a")]
    [InlineData("a/b c/d", "/root/a/b c/d")]
    [InlineData("...", "/root/...")]
    public void A_name_maps_to_a_path_below_the_root(string name, string path) =>
        Assert.Equal(path, TreeDownload.GetSafePath("/root", name));

    [Theory]
    [InlineData("")]
    [InlineData("..")]
    [InlineData("a/../../b")]
    [InlineData("/etc/passwd")]
    [InlineData("a//b")]
    [InlineData("a/")]
    [InlineData("./a")]
    [InlineData("a\0b")]
    public void A_name_that_could_escape_the_root_is_rejected(string name) =>
        Assert.Throws<AdminException>(() => TreeDownload.GetSafePath("/root", name));
}
