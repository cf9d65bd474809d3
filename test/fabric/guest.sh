#!/bin/bash
# guest.sh DIR COMMAND: runs it as root in an emulated machine that has an RDMA device (Soft-RoCE, at 192.0.2.1) and
# persistent memory (ext4 with DAX, at /mnt). The memory is the file DIR/memory, so a second call is a reboot.
# The guest has no network, and sees this machine's files read-only. It needs no KVM.
set -euo pipefail
dir=$1
kernel=$dir/kernel

# Unpacks the distribution's kernel, and makes an initial file system that mounts this machine's.
prepare_kernel() {
  rm -rf "$kernel"
  mkdir -p "$kernel"/first/{bin,host}
  cd "$kernel"
  local meta=linux-image-amd64 order=10 module
  grep -q ^ID=ubuntu /etc/os-release && meta=linux-image-generic
  apt-get -qq download busybox-static $(apt-cache depends --recurse --important $meta |
    grep -E '^linux-(image|modules|modules-extra)-[0-9]')
  for deb in *.deb; do dpkg-deb --extract "$deb" . && rm "$deb"; done
  [ -d lib/modules ] || { rm -rf lib && ln -s usr/lib lib; }
  local version=$(ls lib/modules)
  depmod -b . "$version"
  cp "$(find . -name busybox -type f -perm -100 | head -1)" first/bin
  for module in $(modprobe -d . -S "$version" -aD virtio_pci 9pnet_virtio 9p | awk '/^insmod/ && !seen[$2]++ { print $2 }'); do
    case $module in *.xz) xzcat "$module" ;; *.zst) zstdcat "$module" ;; *) cat "$module" ;; esac >first/$((order++)).ko
  done
  cat >first/init <<'INIT'
#!/bin/busybox sh
for module in /*.ko; do busybox insmod $module; done
busybox mount -t 9p -o ro,cache=loose,msize=512000 host /host
busybox mount -t proc proc /host/proc
busybox mount -t sysfs sys /host/sys
busybox mount -t devtmpfs dev /host/dev
busybox chroot /host /bin/bash $job
busybox poweroff -f
INIT
  chmod +x first/init
  (cd first && find . | cpio -o -H newc --quiet) >initrd.partial
  mv initrd.partial initrd
}

[ -f "$kernel/initrd" ] || (prepare_kernel)
[ -f "$dir/memory" ] && format=true || format='mkfs.ext4 -q -b 4096 /dev/pmem0'
cat >"$dir/job" <<JOB
(
  set -e
  export PATH=$(printf %q "$PATH"):/usr/sbin:/usr/bin
  mkdir /dev/shm
  mount -t tmpfs shm /dev/shm
  ln -s /proc/self/fd /dev/fd
  ulimit -l unlimited
  modprobe -d $(printf %q "$kernel") -a crc32_generic crc32c_generic dummy rdma_rxe rdma_ucm nd_e820 nd_pmem ext4
  ip link set lo up
  ip link add wire type dummy
  ip address add 192.0.2.1/24 dev wire
  ip link set wire up
  rdma link add rxe0 type rxe netdev wire
  $format
  mount -o dax /dev/pmem0 /mnt
  cd $(printf %q "$PWD")
  $2
)
echo "exit status \$?"
JOB
# The guest's clock counts its instructions, so the daemons' timeouts do not depend on how slowly it is emulated.
timeout "${GUEST_SECONDS:-7200}" qemu-system-x86_64 -icount shift=0 -cpu max -nic none -nographic -no-reboot \
  -m 2G -machine memory-backend=ram -object "memory-backend-file,id=ram,size=2G,share=on,mem-path=$dir/memory" \
  -kernel "$kernel"/boot/vmlinuz-* -initrd "$kernel/initrd" \
  -append "console=ttyS0 quiet panic=-1 memmap=512M!1G nokaslr mitigations=off job=$dir/job" \
  -virtfs local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap </dev/null | tee "$dir/output"
grep -q '^exit status 0' "$dir/output"
