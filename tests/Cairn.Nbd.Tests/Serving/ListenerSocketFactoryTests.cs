using System.Net.Sockets;
using Cairn.Configuration;
using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Tests.Serving;

public sealed class ListenerSocketFactoryTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-nbd-").FullName;

    private string SocketPath => Path.Combine(_directory, "socket");

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public void A_regular_file_is_not_replaced_by_the_socket()
    {
        string path = Path.GetTempFileName();
        try
        {
            File.WriteAllText(path, "a disk image");
            ErrorAssert.Is(
                ErrorCode.WrongFileType,
                Assert.Throws<ConfigException>(() => ListenerSocketFactory.ListenUnix(path)),
                path
            );
            Assert.Equal("a disk image", File.ReadAllText(path));
        }
        finally
        {
            File.Delete(path);
        }
    }

    [Theory]
    [InlineData(SocketType.Stream)]
    [InlineData(SocketType.Dgram)]
    public void The_socket_of_a_running_server_is_not_replaced_even_if_it_accepts_no_connection(SocketType type)
    {
        using Socket other = new(AddressFamily.Unix, type, ProtocolType.Unspecified);
        other.Bind(new UnixDomainSocketEndPoint(SocketPath));
        if (type == SocketType.Stream)
        {
            other.Listen(0);
        }

        for (int attempt = 0; attempt < 3; attempt++) // The first attempt fills the backlog.
        {
            ErrorAssert.Mentions(
                Assert.Throws<IOException>(() => ListenerSocketFactory.ListenUnix(SocketPath)).Message,
                "another server"
            );
        }
    }

    [Fact]
    public async Task A_stale_socket_is_removed_and_the_new_one_is_private()
    {
        ListenerSocketFactory.ListenUnix(SocketPath).Dispose();
        // A child process started by another test has a copy of the socket until it calls exec.
        Assert.True(
            SpinWait.SpinUntil(
                () =>
                {
                    ListenerSocketFactory.RemoveIfStale(SocketPath);
                    return !File.Exists(SocketPath);
                },
                Hang.Limit
            )
        );
        using Socket listener = ListenerSocketFactory.ListenUnix(SocketPath);
        Assert.Equal((UnixFileMode)0b110_110_000, File.GetUnixFileMode(SocketPath));
        Assert.Equal(SocketPath, listener.LocalEndPoint!.ToString());
        using Socket client = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        await client.ConnectAsync(new UnixDomainSocketEndPoint(SocketPath)).WaitAsync(Hang.Limit);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_server_that_exits_does_not_delete_what_has_replaced_its_socket(bool isSocket)
    {
        Socket first = ListenerSocketFactory.ListenUnix(SocketPath);
        File.Delete(SocketPath);
        using IDisposable successor = isSocket ? ListenerSocketFactory.ListenUnix(SocketPath) : File.Create(SocketPath);
        first.Dispose();
        ListenerSocketFactory.RemoveIfStale(SocketPath);
        Assert.True(File.Exists(SocketPath));
    }

    [Theory]
    [InlineData(true, "/run/user/1", "/run/cairn.sock")]
    [InlineData(false, "/run/user/1", "/run/user/1/cairn.sock")]
    [InlineData(false, null, "/home/u/.cairn.sock")]
    public void The_default_socket_is_in_a_directory_of_the_user(bool isRoot, string? runtime, string path) =>
        Assert.Equal(path, ListenerSocketFactory.GetDefaultPath(isRoot, name => name == "HOME" ? "/home/u" : runtime));
}
