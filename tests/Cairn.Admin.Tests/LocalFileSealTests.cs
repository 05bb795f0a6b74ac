using Cairn.Admin.Operations;
using Cairn.Maps.Commands;

namespace Cairn.Admin.Tests;

public sealed class LocalFileSealTests
{
    [Fact]
    public void A_seal_is_valid_only_for_its_own_file_and_direction()
    {
        OperationRequest import = new() { Kind = OperationKind.Import, File = "/srv/image.raw" };
        Assert.False(LocalFileSeal.IsValid(import));

        LocalFileSeal.Add(import);
        Assert.True(LocalFileSeal.IsValid(import));
        Assert.False(LocalFileSeal.IsValid(new OperationRequest(import) { File = "/etc/shadow" }));
        Assert.False(LocalFileSeal.IsValid(new OperationRequest(import) { Kind = OperationKind.Export }));
    }
}
