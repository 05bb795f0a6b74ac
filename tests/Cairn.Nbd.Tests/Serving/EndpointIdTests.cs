using System.Net;
using System.Net.Sockets;
using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Tests.Serving;

public sealed class EndpointIdTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    /// <summary>The monitors know the clients' lock, and any takeover of it, only under this ID.</summary>
    [Fact]
    public void Each_Unix_socket_has_its_own_ID_however_its_path_is_spelled()
    {
        Directory.CreateSymbolicLink(Path.Combine(_directory, "alias"), _directory);
        Directory.CreateDirectory(Path.Combine(_directory, "other"));

        Assert.Equal(OfSocket("first"), OfSocket("alias/first"));
        Assert.Equal(OfSocket("first"), OfSocket("other/../first"));
        Assert.NotEqual(OfSocket("first"), OfSocket("second"));
        Assert.NotEqual(OfSocket("first"), OfSocket("other/first"));
    }

    [Theory]
    [InlineData("10.0.0.1:10809", true)]
    [InlineData("10.0.0.1:10810", false)]
    [InlineData("10.0.0.2:10809", false)]
    public void Each_TCP_address_has_its_own_ID(string address, bool isSame)
    {
        string first = EndpointId.OfListener(IPEndPoint.Parse("10.0.0.1:10809"));
        string second = EndpointId.OfListener(IPEndPoint.Parse(address));
        Assert.Equal(isSame, first == second);
    }

    private string OfSocket(string name) =>
        EndpointId.OfListener(new UnixDomainSocketEndPoint(Path.Combine(_directory, name)));
}
