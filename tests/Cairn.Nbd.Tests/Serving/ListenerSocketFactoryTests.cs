using Cairn.Configuration;
using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Tests.Serving;

public sealed class ListenerSocketFactoryTests
{
    [Fact]
    public void A_regular_file_is_not_replaced_by_the_socket()
    {
        string path = Path.GetTempFileName();
        try
        {
            File.WriteAllText(path, "a disk image");
            ErrorAssert.Is(ErrorCode.WrongFileType, Assert.Throws<ConfigException>(() => ListenerSocketFactory.ListenUnix(path)), path);
            Assert.Equal("a disk image", File.ReadAllText(path));
        }
        finally
        {
            File.Delete(path);
        }
    }
}
