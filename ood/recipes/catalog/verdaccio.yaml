title: Verdaccio
description: Private npm registry.
website: https://verdaccio.org/docs/configuration
package: verdaccio
license: MIT
memory: 200M
installMemory: 250M
note: log in as admin
password: ADMIN_PASSWORD
secrets: [ADMIN_PASSWORD]
settings:
  node: "24"
  script: start.cjs
  args: [--config, registry/config.yaml, --listen, "127.0.0.1:{port}"]
  env:
    VERDACCIO_PUBLIC_URL: "{url}"
  shared: [registry/]
  overlap: false # it keeps the list of packages in memory
  healthPath: /-/ping
  # It looks at this invalid name only if anyone may register, and so publish packages.
  adminProbe: PUT /-/user/org.couchdb.user:ood:probe {"name":"ood:probe","password":"never stored"}
  adminProbeAnswer: 409 non-uri-safe
files:
  registry/config.yaml: |
    storage: ./storage
    plugins: ./plugins
    auth:
      htpasswd: { file: ./htpasswd, algorithm: bcrypt, max_users: -1 } # nobody can register
    uplinks:
      npmjs: { url: "https://registry.npmjs.org/" }
    packages:
      "@local/*": { access: $authenticated, publish: $authenticated }
      "**": { access: $authenticated, publish: $authenticated, proxy: npmjs }
    server: { trustProxy: loopback }
    middlewares:
      audit: { enabled: true }
    log: { type: stdout, format: pretty, level: warn }
  start.cjs: |
    // Gives the user admin the password in ADMIN_PASSWORD, and starts Verdaccio.
    const fs = require('node:fs');

    const [file, password] = ['registry/htpasswd', process.env.ADMIN_PASSWORD];
    if (password) {
      const others = fs.readFileSync(file, { encoding: 'utf8', flag: 'a+' }).replace(/^admin:.*\n?/m, '');
      const admin = `admin:${require('bcryptjs').hashSync(password)}\n`;
      fs.writeFileSync(`${file}.new`, admin + others, { mode: 0o600, flush: true });
      fs.renameSync(`${file}.new`, file);
    }
    import('./node_modules/verdaccio/bin/verdaccio');
guide:
  login: |
    Log in as `admin`, with the password from `sudo ood run {app} -- printenv ADMIN_PASSWORD`. npm can connect after
    `sudo ood start {app}` and `sudo ood publish {app}`.
  users: |
    Nobody can register. Add a user with `htpasswd`, from Debian's `apache2-utils`:

    ```sh
    htpasswd -nB NAME > user.txt
    sudo ood run {app} -- tee -a registry/htpasswd < user.txt
    ```
  files: |
    Packages are in `registry/storage/`, and plugins in `registry/plugins/`. Both survive updates.
  configuration: |
    `registry/config.yaml` survives updates. At first, only the scope `@local` is never looked up on npmjs.org; add your
    own under `packages`. After a change, run `sudo ood restart {app}`.
  mail: |
    Verdaccio sends none.
  moving: |
    Stop both, copy the packages and the users, and then add your `packages` rules to the new configuration. The user
    `admin` gets the password in `ADMIN_PASSWORD`.

    ```sh
    sudo tar -cC /OLD/VERDACCIO storage htpasswd | sudo ood run {app} -- tar -xC registry
    sudo ood start {app}
    ```
detected: {}
