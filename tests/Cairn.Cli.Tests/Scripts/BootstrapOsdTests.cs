using System.Diagnostics;

namespace Cairn.Cli.Tests.Scripts;

/// <summary>
/// cairn-bootstrap-osd on a host that is a folder, where all programs but the shell's own only write down what they were asked.
/// </summary>
public sealed class BootstrapOsdTests : IDisposable
{
    private const string Conf = "[global]\nmon_host = 10.0.0.1:3300\n";

    private readonly TempFolder _host = new();
    private readonly string _data;

    public BootstrapOsdTests()
    {
        _data = Directory.CreateDirectory(At("srv/disk 1")).FullName;
        foreach (string folder in (string[])["etc/cairn/tls", "etc/systemd/system", "usr/lib/cairn", "usr/sbin", "bin"])
        {
            Directory.CreateDirectory(At(folder));
        }

        _host.Write("etc/cairn/cairn.conf", Conf);
        _host.Write("etc/cairn/tls/client.admin.key", "");
        _host.Write("etc/cairn/tls/ca.key", "");
        _host.Write("etc/cairn/tls/ca.crt", "");
        foreach ((string from, string to) in ((string, string)[])
            [("cairn-bootstrap-osd", "usr/sbin"), ("cairn-zap-disk", "usr/sbin"), ("bootstrap.sh", "usr/lib/cairn")])
        {
            string text = File.ReadAllText(Path.Combine(Repository.Root, "scripts/package.lib", from));
            foreach (string folder in (string[])["/etc/", "/var/lib/", "/usr/"])
            {
                text = text.Replace(folder, _host.Path + folder, StringComparison.Ordinal);
            }

            _host.Write($"{to}/{from}", text);
        }

        Program("bin/id", "echo 0");
        Program("bin/getent", "");
        Program("bin/chown", "");
        Program("bin/runuser", "shift 7; exec \"$@\"");
        Program(
            "bin/install",
            "for a; do shift; case $a in -o | -g | cairn) ;; *) set -- \"$@\" \"$a\" ;; esac; done; exec /usr/bin/install \"$@\"");
        Program("bin/systemctl", "echo \"systemctl $*\" >>\"$LOG\"");
        Program("bin/cairn", "shift 2; echo \"cairn $*\" >>\"$LOG\"; [ \"$1 $2\" != 'osd new' ] || echo \"7 $3\"");
        Program("bin/cairn-osd", "");
        Program("bin/findmnt", "echo /srv");
        Program("bin/systemd-escape", "echo srv.mount");
        Program("bin/ip", "echo '10.0.0.1 dev eth0 src 10.0.0.5 uid 0'");
    }

    public void Dispose() => _host.Dispose();

    [Fact]
    public void An_osd_whose_store_can_not_be_made_leaves_cluster_and_host_as_they_were_and_the_next_try_works()
    {
        Program("bin/cairn-osd", $"touch '{_data}/block.new'; echo no space >&2; exit 1");
        (int code, string error) = Run("--data", _data);
        Assert.Equal(1, code);
        Assert.Contains("no space", error, StringComparison.Ordinal);
        Assert.Contains("cairn osd rm 7 --yes-i-really-mean-it", Log(), StringComparison.Ordinal);
        Assert.Equal(Conf, File.ReadAllText(At("etc/cairn/cairn.conf")));
        Assert.Empty(Directory.EnumerateFiles(At("etc/systemd/system"), "*.conf", SearchOption.AllDirectories));

        Program("bin/cairn-osd", "");
        Assert.Equal((0, ""), Run("--data", _data));
        Assert.Contains("systemctl enable --now cairn-osd@7", Log(), StringComparison.Ordinal);
    }

    [Fact]
    public void A_new_file_system_is_an_empty_place()
    {
        Directory.CreateDirectory(Path.Combine(_data, "lost+found"));
        Assert.Equal((0, ""), Run("--data", _data));
        Assert.Contains($"\nosd_data = {_data}\n", File.ReadAllText(At("etc/cairn/cairn.conf")), StringComparison.Ordinal);
        string unit = File.ReadAllText(At("etc/systemd/system/cairn-osd@7.service.d/data.conf"));
        Assert.Contains($"RequiresMountsFor=\"{_data}\"", unit, StringComparison.Ordinal);
        Assert.Contains($"ReadWritePaths=\"{_data}\"", unit, StringComparison.Ordinal);
        Assert.Equal("[Service]\nDeviceAllow=\n", File.ReadAllText(At("etc/systemd/system/cairn-osd@7.service.d/disk.conf")));
        // Mounted late, the disk starts its OSD.
        FileInfo wanted = new(At("etc/systemd/system/srv.mount.wants/cairn-osd@7.service"));
        Assert.Equal(At("usr/lib/systemd/system/cairn-osd@.service"), wanted.LinkTarget);
    }

    [Fact]
    public void A_folder_that_is_not_there_is_made()
    {
        Program("bin/findmnt", "for target; do :; done; [ -e \"$target\" ] && echo /srv"); // It fails without a word for what is not there.
        Assert.Equal((0, ""), Run("--data", At("srv/new/disk")));
        Assert.True(Directory.Exists(At("srv/new/disk")));
    }

    [Fact]
    public void A_store_takes_most_of_its_disk_if_nobody_says_how_much_and_listens_where_a_firewall_expects_it()
    {
        Program("bin/df", "echo Avail; echo 1000000");
        Assert.Equal((0, ""), Run("--data", _data));
        string conf = File.ReadAllText(At("etc/cairn/cairn.conf"));
        Assert.Contains("\nosd_store_size = 850000MiB\n", conf, StringComparison.Ordinal);
        Assert.Contains("\nosd_addr = 10.0.0.5:6814\nosd_admin_addr = 10.0.0.5:6815\n", conf, StringComparison.Ordinal);
    }

    [Fact]
    public void An_osd_that_has_its_store_and_does_not_start_is_kept_and_the_way_on_is_told()
    {
        Program("bin/systemctl", "[ \"$1 $2\" != 'enable --now' ]");
        (int code, string error) = Run("--data", _data);
        Assert.Equal(1, code);
        Assert.Contains("systemctl enable --now cairn-osd@7", error, StringComparison.Ordinal);
        Assert.DoesNotContain("osd rm", Log(), StringComparison.Ordinal);
        Assert.Contains("[osd.7]", File.ReadAllText(At("etc/cairn/cairn.conf")), StringComparison.Ordinal);
    }

    [Fact]
    public void The_place_of_an_osd_that_was_destroyed_is_taken_and_given_back_if_that_fails()
    {
        Program("bin/cairn-osd", "exit 1");
        Assert.Equal(1, Run("--data", _data, "--id", "7").Code);
        Assert.Contains("--osd-id 7", Log(), StringComparison.Ordinal);
        Assert.Contains("cairn osd destroy 7 --yes-i-really-mean-it", Log(), StringComparison.Ordinal);
    }

    [Fact]
    public void An_osd_is_replaced_only_if_it_is_of_this_host_and_only_when_the_cluster_has_given_it_up()
    {
        Assert.Contains("no section of osd.7", Run("--data", _data, "--replace", "7").Error, StringComparison.Ordinal);
        Assert.Equal("", Log());

        _host.Write("etc/cairn/cairn.conf", $"{Conf}[osd.7]\nosd_data = /srv/old\n");
        Assert.Equal((0, ""), Run("--data", _data, "--replace", "7"));
        Assert.Matches("(?s)^cairn osd replace 7\nsystemctl disable --now cairn-osd@7\n.*--osd-id 7\n.*enable --now cairn-osd@7", Log());

        File.Delete(At("log"));
        Program("bin/cairn", "exit 1");
        Assert.Equal(1, Run("--data", _data, "--replace", "7").Code);
        Assert.Equal("", Log());
    }

    [Fact]
    public void No_osd_is_given_up_for_one_on_the_system_disk()
    {
        _host.Write("etc/cairn/cairn.conf", $"{Conf}[osd.7]\nosd_data = /srv/old\n");
        Assert.Contains("name the disk", Run("--replace", "7").Error, StringComparison.Ordinal);
        Assert.Equal("", Log());
    }

    [Fact]
    public void A_number_that_another_host_has_got_since_is_not_replaced()
    {
        _host.Write("etc/cairn/cairn.conf", $"{Conf}[osd.7]\nosd_addr = 10.0.0.5:6814\n");
        Program("bin/cairn", "shift 2; echo \"cairn $*\" >>\"$LOG\"; echo 'osd.7 up in down_at 0 10.0.0.6:6814 uuid'");
        Assert.Contains("is at 10.0.0.6:6814 now", Run("--data", _data, "--replace", "7").Error, StringComparison.Ordinal);
        Assert.DoesNotContain("replace", Log(), StringComparison.Ordinal);
    }

    [Fact]
    public void The_osd_of_a_disk_that_is_zapped_is_forgotten_but_not_its_successor_on_another_disk()
    {
        Assert.Equal((0, ""), Run("--data", _data));
        Program("bin/cairn-osd", "echo wiped it; echo osd_id=7");
        Assert.Equal((0, ""), RunScript("cairn-zap-disk", Directory.CreateDirectory(At("srv/older")).FullName));
        Assert.Contains("[osd.7]", File.ReadAllText(At("etc/cairn/cairn.conf")), StringComparison.Ordinal);

        Assert.Equal((0, ""), RunScript("cairn-zap-disk", _data));
        Assert.Equal(Conf, File.ReadAllText(At("etc/cairn/cairn.conf")).TrimEnd() + "\n");
        Assert.Empty(Directory.EnumerateFileSystemEntries(At("etc/systemd/system"), "cairn-osd@7*", SearchOption.AllDirectories));
    }

    [Fact]
    public void What_is_no_device_is_not_taken_for_one()
    {
        (int code, string error) = Run("--block", _data);
        Assert.Equal(1, code);
        Assert.Contains("is no block device", error, StringComparison.Ordinal);
        Assert.Equal("", Log());
    }

    [Fact]
    public void A_store_that_was_there_is_not_overwritten()
    {
        File.WriteAllText(Path.Combine(_data, "block"), "");
        (int code, string error) = Run("--data", _data);
        Assert.Equal(1, code);
        Assert.Contains("is not empty", error, StringComparison.Ordinal);
        Assert.Equal("", Log());
    }

    [Fact]
    public void An_osd_that_was_removed_leaves_its_place_in_the_configuration_to_the_next_of_its_number()
    {
        _host.Write("etc/cairn/cairn.conf", $"{Conf}\n[osd.7]\nosd_data = /srv/dead\n\n[osd.70]\nosd_data = /srv/other\n");
        Assert.Equal((0, ""), Run("--data", _data));
        string conf = File.ReadAllText(At("etc/cairn/cairn.conf"));
        Assert.Equal(["[global]", "[osd.70]", "[osd.7]"], conf.Split('\n').Where(static l => l.StartsWith('[')));
        // An option that stands twice would stop every daemon of the host.
        Assert.DoesNotContain("/srv/dead", conf, StringComparison.Ordinal);
    }

    [Fact]
    public void The_link_to_the_device_of_an_osd_that_is_gone_is_not_in_the_way()
    {
        string link = Path.Combine(Directory.CreateDirectory(At("var/lib/cairn/osd/osd.7")).FullName, "block");
        File.CreateSymbolicLink(link, "/dev/dead");
        Assert.Equal((0, ""), Run());
        Assert.Null(new FileInfo(link).LinkTarget);
    }

    [Fact]
    public void A_store_is_a_file_that_its_file_system_can_have()
    {
        Program("bin/df", "echo Avail; echo 20000000");
        Program("bin/stat", "echo ext2/ext3");
        Assert.Equal((0, ""), Run("--data", _data));
        Assert.Contains("\nosd_store_size = 14680064MiB\n", File.ReadAllText(At("etc/cairn/cairn.conf")), StringComparison.Ordinal);
    }

    [Fact]
    public void An_address_that_is_a_name_is_refused_before_anything_is_made()
    {
        (int code, string error) = Run("--data", _data, "--address", "node1");
        Assert.Equal(1, code);
        Assert.Contains("give an IP address", error, StringComparison.Ordinal);
        Assert.Equal("", Log());
    }

    /// <summary>
    /// Who takes over an OSD is to be that OSD, not the administrator. And a copy from another host may have lost its modes.
    /// </summary>
    [Fact]
    public void Daemons_can_read_their_own_keys_only()
    {
        foreach (string key in (string[])["ca", "client.admin", "mon.a", "osd.7"])
        {
            File.SetUnixFileMode(_host.Write($"etc/cairn/tls/{key}.key", ""), (UnixFileMode)0b110_100_100);
            _host.Write($"etc/cairn/tls/{key}.crt", "");
        }

        Assert.Equal((0, ""), Run("--data", _data));
        string[] readable = [.. Directory.EnumerateFiles(At("etc/cairn/tls"), "*.key")
            .Where(static f => File.GetUnixFileMode(f) != (UnixFileMode.UserRead | UnixFileMode.UserWrite))
            .Select(Path.GetFileNameWithoutExtension).Order()!];
        Assert.Equal(["mon.a", "osd.7"], readable);
    }

    [Fact]
    public void An_address_that_can_not_be_told_is_asked_for()
    {
        Program("bin/ip", "exit 1");
        (int code, string error) = Run();
        Assert.Equal(1, code);
        Assert.Contains("give --address", error, StringComparison.Ordinal);
    }

    private string At(string path) => Path.Combine(_host.Path, path);

    private string Log() => File.Exists(At("log")) ? File.ReadAllText(At("log")) : "";

    private void Program(string path, string body) =>
        File.SetUnixFileMode(
            _host.Write(path, $"#!/bin/bash\n{body}\n"), UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);

    private (int Code, string Error) Run(params string[] args) => RunScript("cairn-bootstrap-osd", args);

    private (int Code, string Error) RunScript(string name, params string[] args)
    {
        ProcessStartInfo start = new("/bin/bash", [At($"usr/sbin/{name}"), .. args])
        {
            RedirectStandardError = true, RedirectStandardOutput = true,
        };
        start.Environment["PATH"] = $"{At("bin")}:{start.Environment["PATH"]}";
        start.Environment["LOG"] = At("log");
        using Process script = Process.Start(start)!;
        Task<string> output = script.StandardOutput.ReadToEndAsync();
        string error = script.StandardError.ReadToEnd();
        output.Wait();
        script.WaitForExit();
        return (script.ExitCode, error);
    }
}
