using Cairn.LoopNbd;
using Cairn.Nbd.Commands;

// cairn-nbd for hosts whose kernel has no nbd driver. It creates device nodes, so run 'private-dev' in its mount
// namespace first. It stays root, because its driver keeps the list of devices in this process.
return await NbdCommandLine.Build(new LoopNbdDriver()).Parse([.. args, "--user", "root"]).InvokeAsync();
